#ifndef KVCTL_DEST_S3_ADDRESS_H
#define KVCTL_DEST_S3_ADDRESS_H
#include "tools/recovery/dest/aws_profile.h"

/* Where s3://BUCKET/PREFIX is and where the credentials for it come from. The location, the AWS variables and the
 * profile decide that. No metadata service is ever consulted. */
enum { S3_URL_BYTES = 512 };

enum aws_source : uint8_t {
    AWS_SOURCE_VARIABLES, /* the only one that cannot renew */
    AWS_SOURCE_WEB_IDENTITY,
    AWS_SOURCE_PROFILE_KEYS,
    AWS_SOURCE_PROCESS,
    AWS_SOURCE_CONTAINER,
};

struct s3_address {
    char bucket_url[S3_URL_BYTES];    /* no '/' at its end */
    char prefix[DEST_NAME_BYTES + 1]; /* "", or ends with '/' */
    const char *region;
    const char *ca_bundle; /* NULL: none */
    enum aws_source source;
    char source_url[S3_URL_BYTES]; /* of the token service, or of the container's credentials */
    struct aws_profile profile;    /* A web identity from the variables replaces the profile's own. */
    struct kv_arena arena;
};

bool s3_is_location(const char *location);
/* Reads that of d->location, and sends nothing. KV_BAD_ARGUMENT: see d->why. Free it also after a failure. */
enum kv_err s3_address_read(struct dest *d, struct s3_address *out);
void s3_address_free(struct s3_address *a);
/* Whether the text may stand in a header: ASCII without blanks, quotes and control characters. */
bool s3_is_plain(const char *text);
#endif
