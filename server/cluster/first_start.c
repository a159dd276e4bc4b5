#include "server/cluster/first_start.h"

#include <ctype.h>
#include <fcntl.h>
#include <limits.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/base/endian.h"
#include "client/base/host.h"
#include "client/wire/join_token.h"
#include "server/cluster/nodes.h"
#include "server/core/address.h"

struct path {
    char text[PATH_MAX];
};

static struct path path_in(const struct config *c, const char *name)
{
    struct path p;
    (void)snprintf(p.text, sizeof p.text, "%s/%s", c->node_data, name);
    return p;
}

static struct path key_path_of(const struct config *c, const char *suffix)
{
    struct path p;
    if (c->node_key[0] != '\0') (void)snprintf(p.text, sizeof p.text, "%s%s", c->node_key, suffix);
    else (void)snprintf(p.text, sizeof p.text, "%s/node.key%s", c->node_data, suffix);
    return p;
}

static bool exists(struct path p)
{
    return access(p.text, F_OK) == 0;
}

/* The key is node.key in the data directory, however node.key spells that. */
static bool is_default_key(const struct config *c)
{
    struct stat key, usual;
    return stat(key_path_of(c, "").text, &key) == 0 && stat(path_in(c, "node.key").text, &usual) == 0 &&
           key.st_dev == usual.st_dev && key.st_ino == usual.st_ino;
}

enum { KEY_DIGITS = 2 * CHANNEL_KEY_BYTES };

static bool has_mixed_case(struct path key)
{
    char digits[KEY_DIGITS + 1] = "";
    int fd = open(key.text, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return false;
    bool is_mixed = read(fd, digits, KEY_DIGITS) == KEY_DIGITS && strpbrk(digits, "ABCDEF") != NULL &&
                    strpbrk(digits, "abcdef") != NULL;
    close(fd);
    sodium_memzero(digits, sizeof digits);
    return is_mixed;
}

static bool key_was_used(const struct config *c)
{
    if (!exists(key_path_of(c, ""))) return false;
    return exists(key_path_of(c, ".used")) || (is_default_key(c) && has_mixed_case(key_path_of(c, "")));
}

void first_start_forget_key(const char *key_path)
{
    struct path p;
    if (access(key_path, F_OK) == 0) return;
    (void)snprintf(p.text, sizeof p.text, "%s.used", key_path);
    (void)unlink(p.text);
}

void first_start_mark_own_key(const struct config *c)
{
    char digits[KEY_DIGITS];
    int fd = is_default_key(c) ? open(key_path_of(c, "").text, O_RDWR | O_CLOEXEC) : -1;
    if (fd < 0) return;
    if (read(fd, digits, sizeof digits) == KEY_DIGITS) {
        for (size_t i = 0; i < KEY_DIGITS / 2; i++) digits[i] = (char)toupper((unsigned char)digits[i]);
        if (pwrite(fd, digits, sizeof digits, 0) == KEY_DIGITS) (void)fsync(fd);
    }
    close(fd);
    sodium_memzero(digits, sizeof digits);
}

void first_start_mark_member(const struct config *c, uint64_t store)
{
    uint8_t id[sizeof store];
    int fd = c->node_count > 1 ? -1 : open(key_path_of(c, ".used").text, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0) return;
    le64_put(id, store);
    ssize_t written = write(fd, id, sizeof id);
    (void)written; /* an empty mark still says that the key was used */
    close(fd);
}

bool first_start_was_member(const struct config *c, uint64_t store)
{
    uint8_t id[sizeof store];
    int fd = open(key_path_of(c, ".used").text, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return false;
    bool is_same = read(fd, id, sizeof id) == sizeof id && le64_get(id) == store;
    close(fd);
    return is_same;
}

static enum kv_err refuse(const struct config *c, const char *what, char *why, size_t why_size)
{
    (void)snprintf(why, why_size, "%s %s", c->node_data, what);
    return KV_CONFLICT;
}

/* NULL: there is none, or it is damaged, which membership_overlay() reports. */
static struct membership *membership_of(struct disk *d)
{
    char why[128];
    struct membership *m = malloc(sizeof *m);
    if (m != NULL && membership_read(d, m, why, sizeof why) == KV_OK) return m;
    free(m);
    return NULL;
}

static const struct nodes_entry *own_entry(const struct membership *m)
{
    for (uint32_t i = 0; m != NULL && i < m->count; i++)
        if (m->list[i].id == m->node) return &m->list[i];
    return NULL;
}

static const char *join_fault(const struct config *c, const struct membership *m)
{
    struct join_token token;
    const struct nodes_entry *self = m == NULL ? NULL : own_entry(m);
    if (self == NULL || !join_token_parse(c->cluster_token, &token)) return NULL;
    if (memcmp(token.cluster, m->cluster, sizeof token.cluster) != 0)
        return "holds another cluster than the one to join, perhaps from a start without --join; next: move the "
               "directory away and start again, or leave out --join to keep that cluster";
    if (self->state == KV_NODE_REMOVED)
        return "belongs to a node that was removed; next: move the directory away, and join with a fresh key";
    return NULL;
}

/* Returns true if the configuration gives an address at which other nodes may know this one. */
static bool is_advertised(const struct config *c)
{
    enum kv_host_kind kind = kv_host_kind(kv_str(address_advertised(c).host));
    return c->native_advertise[0] != '\0' || kind == KV_HOST_ADDRESS || kind == KV_HOST_NAME;
}

static const char *start_fault(const struct config *c, const struct membership *m)
{
    bool has_store = exists(path_in(c, "identity")), joins = c->cluster_join[0] != '\0';
    if (!has_store && exists(path_in(c, "worker-1/identity")))
        return "has lost the files of worker 0, but not worker-1/; next: put them back, or move the directory away "
               "and run kvctl node replace";
    if (joins) return join_fault(c, m);
    bool has_others = c->node_count > 1 || (m != NULL && m->count > 1);
    if (has_store || has_others || c->bootstrap) return NULL;
    if (key_was_used(c))
        return "holds no data, but the node's key has been used before; next: put the data back, or run the command "
               "that kvctl node replace prints; --bootstrap founds a new, empty cluster";
    if (is_advertised(c))
        return "holds no data, and a node with an advertised address does not found a cluster by itself; next: for the "
               "first node of a new cluster, add --bootstrap to this one start; otherwise mount the node's disk, or "
               "run the command that kvctl node add or kvctl node replace prints";
    return NULL;
}

enum kv_err first_start_check(const struct config *c, struct disk *d, char *why, size_t why_size)
{
    struct membership *m = membership_of(d);
    const char *fault = start_fault(c, m);
    free(m);
    return fault == NULL ? KV_OK : refuse(c, fault, why, why_size);
}

enum kv_err first_start_check_key(struct config *c, struct disk *d, const uint8_t key[CHANNEL_KEY_BYTES], char *why,
                                  size_t why_size)
{
    struct membership *m = membership_of(d);
    const struct nodes_entry *self = own_entry(m);
    const struct config_node *listed = config_node(c, (uint32_t)c->node_id);
    bool is_member = self != NULL && m->count > 1,
         has_its_key = is_member && memcmp(self->key, key, sizeof self->key) == 0;
    free(m);
    bool joins = c->cluster_join[0] != '\0';
    if (joins && is_member && !has_its_key)
        return refuse(c,
                      "belongs to a node that has another key: it was replaced, or node.key is the wrong file; next: "
                      "put the key back, or move the directory away and run kvctl node replace or kvctl node add",
                      why, why_size);
    bool is_outdated = listed != NULL && memcmp(listed->key, key, sizeof listed->key) != 0;
    if (is_outdated && (has_its_key || joins)) c->node_count = 0;
    return KV_OK;
}
