#ifndef KVCTL_DEST_S3_ADDRESS_H
#define KVCTL_DEST_S3_ADDRESS_H
#include "tools/kvctl/dest/dest.h"

/* Where s3://BUCKET/PREFIX is and who asks for it, from the location and the AWS variables alone. No file, metadata
 * service or other source of credentials is consulted. */
enum { S3_URL_BYTES = 512 };
struct s3_address {
    char bucket_url[S3_URL_BYTES];     /* no '/' at its end */
    char prefix[DEST_NAME_BYTES + 1];  /* "", or ends with '/' */
    const char *region, *key, *secret; /* borrowed from the environment, like the next */
    const char *token, *ca_bundle;     /* NULL: none */
};

bool s3_is_location(const char *location);
/* Of d->location. Sends nothing. KV_BAD_ARGUMENT: see d->why. */
enum kv_err s3_address_read(struct dest *d, struct s3_address *out);
#endif
