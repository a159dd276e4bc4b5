#include "tools/recovery/dest/s3_reply.h"

#include <expat.h>

#include "client/base/text.h"

#define CREDENTIALS "/AssumeRoleWithWebIdentityResponse/AssumeRoleWithWebIdentityResult/Credentials/"

struct parsing {
    struct s3_reply *reply;
    XML_Parser parser;
    struct kv_buf path, text; /* of the open element, as "/Error/Code" */
    struct dest_object object;
    bool has_end; /* the page says whether it is the last */
};

static bool is_at(const struct parsing *p, const char *path)
{
    return kv_slice_eq(kv_buf_slice(&p->path), kv_str(path));
}

static void give_up(struct parsing *p)
{
    (void)XML_StopParser(p->parser, XML_FALSE);
}

static const char *text_keep(struct parsing *p)
{
    kv_buf_append_u8(&p->text, 0);
    const char *text =
        p->text.failed ? NULL : (const char *)kv_arena_copy(&p->reply->arena, kv_buf_slice(&p->text)).data;
    if (text == NULL) give_up(p);
    return text == NULL ? "" : text;
}

static void element_begin(void *context, const char *name, const char **attributes)
{
    (void)attributes;
    struct parsing *p = context;
    kv_buf_printf(&p->path, "/%s", name);
    kv_buf_clear(&p->text);
    if (p->path.failed) give_up(p);
    else if (is_at(p, "/Error")) p->reply->kind = S3_REPLY_ERROR;
    else if (is_at(p, "/ListBucketResult")) p->reply->kind = S3_REPLY_PAGE;
}

static void text_add(void *context, const char *text, int size)
{
    kv_buf_append(&((struct parsing *)context)->text, text, (size_t)size);
}

static void element_end(void *context, const char *name)
{
    struct parsing *p = context;
    struct s3_reply *r = p->reply;
    struct kv_slice text = kv_buf_slice(&p->text);
    if (p->path.failed) return;
    if (is_at(p, "/Error/Code") || is_at(p, "/ErrorResponse/Error/Code")) {
        r->code = text_keep(p);
    } else if (is_at(p, "/Error/Message") || is_at(p, "/ErrorResponse/Error/Message")) {
        r->message = text_keep(p);
    } else if (is_at(p, CREDENTIALS "AccessKeyId")) {
        r->key = text_keep(p);
    } else if (is_at(p, CREDENTIALS "SecretAccessKey")) {
        r->secret = text_keep(p);
    } else if (is_at(p, CREDENTIALS "SessionToken")) {
        r->session_token = text_keep(p);
    } else if (is_at(p, CREDENTIALS "Expiration")) {
        r->expiration = text_keep(p);
    } else if (is_at(p, "/ListBucketResult/NextContinuationToken")) {
        r->token = text_keep(p);
    } else if (is_at(p, "/ListBucketResult/IsTruncated")) {
        r->is_truncated = kv_slice_eq(text, kv_str("true"));
        p->has_end = r->is_truncated || kv_slice_eq(text, kv_str("false"));
    } else if (is_at(p, "/ListBucketResult/Contents/Key")) {
        p->object.name = text_keep(p);
    } else if (is_at(p, "/ListBucketResult/Contents/Size")) {
        if (!kv_parse_u64(text, &p->object.bytes)) give_up(p);
    } else if (is_at(p, "/ListBucketResult/Contents")) {
        kv_buf_append(&r->list, &p->object, sizeof p->object);
        if (p->object.name == NULL || r->list.failed) give_up(p);
        p->object = (struct dest_object){0};
    }
    p->path.size -= strlen(name) + 1;
}

/* S3 sends none, and without one there are no entities to expand. */
static void doctype_begin(void *context, const char *name, const char *system, const char *public, int has_subset)
{
    (void)name;
    (void)system;
    (void)public;
    (void)has_subset;
    give_up(context);
}

void s3_reply_parse(struct s3_reply *r, struct kv_slice body)
{
    *r = (struct s3_reply){.code = "", .message = "", .token = ""};
    struct parsing p = {.reply = r, .parser = XML_ParserCreate(NULL)};
    if (p.parser == NULL) return;
    assert(body.size <= INT_MAX);
    XML_SetUserData(p.parser, &p);
    XML_SetElementHandler(p.parser, element_begin, element_end);
    XML_SetCharacterDataHandler(p.parser, text_add);
    XML_SetStartDoctypeDeclHandler(p.parser, doctype_begin);
    bool is_whole = XML_Parse(p.parser, (const char *)body.data, (int)body.size, XML_TRUE) == XML_STATUS_OK;
    if (!is_whole || (r->kind == S3_REPLY_PAGE && !p.has_end)) r->kind = S3_REPLY_OTHER;
    r->objects = (void *)r->list.data;
    r->object_count = r->kind == S3_REPLY_PAGE ? r->list.size / sizeof *r->objects : 0;
    XML_ParserFree(p.parser);
    kv_buf_free(&p.path);
    kv_buf_free(&p.text);
}

void s3_reply_free(struct s3_reply *r)
{
    kv_arena_free(&r->arena);
    kv_buf_free(&r->list);
}
