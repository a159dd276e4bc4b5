#include <string.h>

#include "tools/kvctl/kvctl.h"
#include "tools/kvctl/resp/redis.h"

static void options_print(const char *names)
{
    for (size_t size; *names != 0; names += size, names += *names == ' ') {
        size = strcspn(names, " ");
        printf("--%.*s ", (int)size, names);
    }
}

/* One pattern for each group, which offers its second words. */
static void groups_print(void)
{
    for (const struct command *c = commands; c->name != NULL; c++) {
        char group[32];
        const struct command *first = commands;
        (void)snprintf(group, sizeof group, "%.*s", (int)strcspn(c->name, " "), c->name);
        while (first != c && !command_is_in(first, group)) first++;
        if (first != c || !command_is_in(c, group)) continue;
        printf("    %s) seconds='", group);
        for (const struct command *d = c; d->name != NULL; d++)
            if (command_is_in(d, group)) printf("%s ", d->name + strlen(group) + 1);
        printf("' ;;\n");
    }
}

/* A bash completion script, printed from the tables of commands and options. */
int completion_run(struct kvctl *k, const struct args *a, const char *const *words, uint32_t count)
{
    (void)a;
    (void)count;
    if (strcmp(words[0], "bash") != 0) return kvctl_usage(k, "knows bash only, not %s", words[0]);
    printf("_kvctl()\n{\n    local cur=${COMP_WORDS[COMP_CWORD]} prev=${COMP_WORDS[COMP_CWORD-1]} options= seconds=\n"
           "    case \"$prev\" in\n");
    groups_print();
    printf("    esac\n"
           "    COMPREPLY=($(compgen -W \"$seconds\" -- \"$cur\"))\n"
           "    [ \"${#COMPREPLY[@]}\" -eq 0 ] || return 0\n"
           "    case \"$prev\" in\n"
           "    -o|--output) COMPREPLY=($(compgen -W 'table json raw' -- \"$cur\")); return ;;\n"
           "    --level) COMPREPLY=($(compgen -W 'linearizable lease any bounded:' -- \"$cur\")); return ;;\n"
           "    --format) COMPREPLY=($(compgen -W 'tsv csv jsonl' -- \"$cur\")); return ;;\n"
           "    --partition) COMPREPLY=($(compgen -W 'hash range list:' -- \"$cur\")); return ;;\n"
           "    --model) COMPREPLY=($(compgen -W 'register counter set list' -- \"$cur\")); return ;;\n"
           "    completion) COMPREPLY=($(compgen -W 'bash' -- \"$cur\")); return ;;\n"
           "    import|export|txn|run|check|--cluster|--key)\n"
           "        local IFS=$'\\n'\n"
           "        compopt -o filenames 2>/dev/null\n"
           "        COMPREPLY=($(compgen -f -- \"$cur\"))\n"
           "        return ;;\n"
           "    esac\n"
           "    case \"$cur\" in\n    -*)\n"
           "        case \" ${COMP_WORDS[*]:1} \" in\n");
    for (int pass = 0; pass < 2; pass++) /* names of two words first */
        for (const struct command *c = commands; c->name != NULL; c++) {
            if ((strchr(c->name, ' ') == NULL) != (pass == 1)) continue;
            printf("        *' %s '*) options='", c->name);
            options_print(c->options);
            printf("' ;;\n");
        }
    printf("        esac\n        COMPREPLY=($(compgen -W \"$options ");
    options_print(GLOBAL_OPTIONS);
    printf("\" -- \"$cur\")); return ;;\n    esac\n"
           "    [ \"$COMP_CWORD\" -eq 1 ] && COMPREPLY=($(compgen -W 'help ");
    const char *last = "";
    for (const struct command *c = commands; c->name != NULL; c++) {
        size_t size = strcspn(c->name, " ");
        if (strncmp(last, c->name, size) != 0 || last[size] != ' ') printf("%.*s ", (int)size, c->name);
        last = c->name;
    }
    struct redis_name redis;
    for (uint32_t i = 0; redis_name_at(i, &redis); i++)
        if (redis.unsupported == NULL) printf("%s ", redis.name);
    printf("' -- \"$cur\"))\n}\ncomplete -F _kvctl kvctl\n");
    return EXIT_OK;
}
