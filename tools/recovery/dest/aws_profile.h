#ifndef KVCTL_DEST_AWS_PROFILE_H
#define KVCTL_DEST_AWS_PROFILE_H
#include "client/base/arena.h"
#include "tools/recovery/dest/dest.h"

/* The profile AWS_PROFILE, or `default`, of AWS's two shared files. These are AWS_CONFIG_FILE and
 * AWS_SHARED_CREDENTIALS_FILE, or else `config` and `credentials` in ~/.aws. The second file wins. */
#define AWS_PROFILE_KEYS(X)                                                                                            \
    X(aws_access_key_id)                                                                                               \
    X(aws_secret_access_key)                                                                                           \
    X(aws_session_token)                                                                                               \
    X(credential_process)                                                                                              \
    X(web_identity_token_file)                                                                                         \
    X(role_arn)                                                                                                        \
    X(role_session_name)                                                                                               \
    X(region)                                                                                                          \
    X(endpoint_url)                                                                                                    \
    X(ca_bundle)                                                                                                       \
    X(services)                                                                                                        \
    X(sso_account_id)

struct aws_profile { /* NULL: the key is missing or empty */
    const char *name;
#define X(key) const char *key;
    AWS_PROFILE_KEYS(X)
#undef X
};

/* The values lie in the arena. KV_BAD_ARGUMENT: a file cannot be read, or neither has the profile of AWS_PROFILE. */
enum kv_err aws_profile_read(struct dest *d, struct kv_arena *arena, struct aws_profile *out);

enum { AWS_FILE_BYTES_MAX = 1 << 20 };
const char *aws_variable(const char *name); /* NULL: it is unset or empty */
#endif
