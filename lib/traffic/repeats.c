/* repeats: see repeats.h. */
#include "traffic/repeats.h"

#include "base/check.h"
#include "base/map.h"
#include "base/mem.h"

#define CLOCKS_DIFFER_S 0.1 /* between routers */

struct content {
    uint32_t ender; /* 1 + the last request whose whole blocks end with it; 0: none, or that one has a next turn */
    bool is_common; /* to unrelated requests that end there */
};

static bool may_follow(const struct proto_shape *earlier, const struct proto_shape *later)
{
    const double after_s = (double)(later->came_us - earlier->came_us) / 1e6;
    return later->prompt_tokens > earlier->prompt_tokens &&
           after_s + CLOCKS_DIFFER_S >= (double)earlier->total_ms / 1e3;
}

static void number_contents(const struct proto_shape *shapes, size_t count, struct repeats *out)
{
    struct map firsts; /* by two hashes, since one of 32 bits would meet another by chance: where its number stands */
    uint32_t *next = out->contents;
    map_init(&firsts, SIZE_MAX);
    for (size_t i = 0; i < count; i++) {
        out->of[i].contents = next;
        for (size_t block = 0; block < out->of[i].blocks; block++, next++) {
            const uint64_t key =
                (uint64_t)(block > 0 ? shapes[i].hashes[block - 1] : 0) << 32 | shapes[i].hashes[block];
            const uint32_t *first = map_get_u64(&firsts, key);
            *next = first != NULL ? *first : out->contents_count++;
            out->of[i].tokens += first != NULL && first < out->of[i].contents ? REPEATS_BLOCK_TOKENS : 0;
            CHECK(first != NULL || map_put_u64(&firsts, key, next) == STATUS_OK);
        }
    }
    map_free(&firsts);
}

static void find_common(const struct proto_shape *shapes, size_t count, const struct repeats *repeats,
                        struct content *contents)
{
    for (uint32_t i = 0; i < count; i++) {
        if (repeats->of[i].blocks > 0) {
            struct content *last = &contents[repeats->of[i].contents[repeats->of[i].blocks - 1]];
            last->is_common |= last->ender != 0 && !may_follow(&shapes[last->ender - 1], &shapes[i]);
            last->ender = i + 1;
        }
    }
    for (size_t i = 0; i < repeats->contents_count; i++) {
        contents[i].ender = 0;
    }
}

static void link_turn(const struct proto_shape *shapes, uint32_t index, struct repeat *repeats,
                      struct content *contents)
{
    struct repeat *own = &repeats[index];
    for (size_t block = own->blocks; block-- > 0;) {
        struct content *content = &contents[own->contents[block]];
        if (content->ender != 0 && !content->is_common && may_follow(&shapes[content->ender - 1], &shapes[index])) {
            repeats[content->ender - 1].follower = index;
            own->tokens = MAX_OF(own->tokens, (uint32_t)shapes[content->ender - 1].prompt_tokens);
            content->ender = 0;
            break;
        }
    }
    if (own->blocks > 0) {
        contents[own->contents[own->blocks - 1]].ender = index + 1;
    }
}

struct repeats repeats_find(const struct proto_shape *shapes, size_t count)
{
    struct repeats repeats = {.of = mem_new_array(struct repeat, count + 1)};
    size_t blocks = 0;
    for (size_t i = 0; i < count; i++) {
        repeats.of[i].blocks =
            (uint32_t)MIN_OF(shapes[i].hashes_count, (size_t)(shapes[i].prompt_tokens / REPEATS_BLOCK_TOKENS));
        blocks += repeats.of[i].blocks;
    }
    repeats.contents = mem_new_array(uint32_t, blocks + 1);
    number_contents(shapes, count, &repeats);
    struct content *contents = mem_new_array(struct content, (size_t)repeats.contents_count + 1);
    find_common(shapes, count, &repeats, contents);
    for (uint32_t i = 0; i < count; i++) {
        link_turn(shapes, i, repeats.of, contents);
    }
    mem_free(contents);
    return repeats;
}

void repeats_free(struct repeats *repeats)
{
    mem_free(repeats->of);
    mem_free(repeats->contents);
}
