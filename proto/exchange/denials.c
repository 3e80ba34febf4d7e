/* proto/exchange/denials.c: see denials.h. */
#include "proto/exchange/denials.h"

#include <string.h>

#include "base/check.h"
#include "base/crypto.h"

enum { MARK_BYTES = 8 };

uint64_t denials_mark_key(struct bytes hash)
{
    return hash.length >= MARK_BYTES ? load_u64le(hash.data) : 0;
}

uint64_t denials_mark_person(struct bytes person)
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    crypto_blake2b(hash, (struct bytes){0}, &person, 1);
    return load_u64le(hash);
}

void denials_add(struct denials *denials, uint64_t mark, uint64_t index)
{
    if (denials->count == DENIALS_MAX) {
        memmove(denials->entries[0], denials->entries[1], --denials->count * DENIAL_BYTES);
    }
    store_u64le(denials->entries[denials->count], mark);
    store_u64le(denials->entries[denials->count++] + MARK_BYTES, index);
}

bool denials_take(struct denials *denials, const struct proto_denial_list *list)
{
    const struct proto_denial_list place = denials_place(denials);
    const struct bytes news = denials_after(*list, &place).entries;
    if (news.length > 0 && list->incarnation > denials->incarnation) {
        denials->incarnation = list->incarnation;
        denials->count = 0;
    }
    for (size_t at = 0; at < news.length; at += DENIAL_BYTES) {
        denials_add(denials, load_u64le(news.data + at), load_u64le(news.data + at + MARK_BYTES));
    }
    return news.length > 0;
}

struct proto_denial_list denials_place(const struct denials *denials)
{
    const uint64_t index = denials->count > 0 ? load_u64le(denials->entries[denials->count - 1] + MARK_BYTES) : 0;
    return (struct proto_denial_list){.incarnation = denials->incarnation, .index = index};
}

struct proto_denial_list denials_list(const struct denials *denials)
{
    struct proto_denial_list list = denials_place(denials);
    list.entries = bytes_of(denials->entries, denials->count * DENIAL_BYTES);
    return list;
}

struct proto_denial_list denials_after(struct proto_denial_list list, const struct proto_denial_list *place)
{
    const size_t end = list.entries.length - list.entries.length % DENIAL_BYTES;
    size_t begin = list.incarnation > place->incarnation ? 0 : end;
    while (list.incarnation == place->incarnation && begin > 0 &&
           load_u64le(list.entries.data + begin - DENIAL_BYTES + MARK_BYTES) > place->index) {
        begin -= DENIAL_BYTES;
    }
    list.entries = begin < end ? bytes_of(list.entries.data + begin, end - begin) : (struct bytes){0};
    return list;
}

bool denials_have(const struct proto_denial_list *list, uint64_t mark)
{
    for (size_t at = 0; at + DENIAL_BYTES <= list->entries.length; at += DENIAL_BYTES) {
        if (load_u64le(list->entries.data + at) == mark) {
            return true;
        }
    }
    return false;
}
