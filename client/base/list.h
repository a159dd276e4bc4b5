#ifndef KV_LIST_H
#define KV_LIST_H
#include "client/base/slice.h"

/* An intrusive, circular, doubly linked list. The same struct is the head of a list and a member of one. A head must be
 * initialized and must not move; a member may start zeroed. */
struct kv_list {
    struct kv_list *next, *previous;
};

static inline void kv_list_init(struct kv_list *head)
{
    head->next = head->previous = head;
}

static inline bool kv_list_is_empty(const struct kv_list *head)
{
    return head->next == head;
}

static inline bool kv_list_is_linked(const struct kv_list *member)
{
    return member->next != NULL;
}

static inline void kv_list_remove(struct kv_list *member) /* does nothing if it is in no list */
{
    if (member->next == NULL) return;
    member->previous->next = member->next;
    member->next->previous = member->previous;
    member->next = member->previous = NULL;
}

static inline void kv_list_append(struct kv_list *head, struct kv_list *member) /* takes it out of any other list */
{
    kv_list_remove(member);
    member->next = head;
    member->previous = head->previous;
    head->previous->next = member;
    head->previous = member;
}

static inline struct kv_list *kv_list_pop(struct kv_list *head) /* the first member, or NULL */
{
    struct kv_list *member = head->next;
    if (member == head) return NULL;
    head->next = member->next;
    member->next->previous = head;
    member->next = member->previous = NULL;
    return member;
}

/* Makes `to` a list of all members of `from`, which becomes empty. */
static inline void kv_list_move(struct kv_list *from, struct kv_list *to)
{
    kv_list_init(to);
    if (kv_list_is_empty(from)) return;
    *to = *from;
    to->next->previous = to->previous->next = to;
    kv_list_init(from);
}

/* The body may remove or free the member `at`, but no other. */
#define kv_list_each(at, head)                                                                                         \
    for (struct kv_list *at = (head)->next, *at##_next = at->next; at != (head); at = at##_next, at##_next = at->next)
#endif
