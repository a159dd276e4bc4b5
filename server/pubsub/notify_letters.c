#include "server/pubsub/notify_letters.h"

static const char all_classes[] = "g$lshzxetd"; /* what A stands for, in the order of CONFIG GET */

bool notify_has(struct kv_slice letters, char letter)
{
    return letters.size > 0 && memchr(letters.data, letter, letters.size) != NULL;
}

const char *notify_parse(struct kv_slice letters, char out[NOTIFY_TEXT_BYTES])
{
    if (notify_has(letters, 'm')) return "kvd sends no key-miss events (m)";
    for (size_t i = 0; i < letters.size; i++)
        if (!notify_has(kv_str("Ag$lshzxetdnKE"), (char)letters.data[i]))
            return "Invalid event class character. Use 'Ag$lshzxeKEtdn'.";
    size_t size = 0;
    for (const char *class = all_classes; *class != '\0'; class++)
        if (notify_has(letters, *class) || notify_has(letters, 'A')) out[size++] = *class;
    if (size == sizeof all_classes - 1) {
        out[0] = 'A';
        size = 1;
    }
    for (const char *letter = "nKE"; *letter != '\0'; letter++)
        if (notify_has(letters, *letter)) out[size++] = *letter;
    out[size] = '\0';
    return NULL;
}

bool notify_has_class(struct kv_slice letters, char class)
{
    return notify_has(letters, class) || (notify_has(letters, 'A') && notify_has(kv_str(all_classes), class));
}
