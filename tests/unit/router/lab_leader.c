/* lab_leader: see lab_leader.h. */
#include "tests/unit/router/lab_leader.h"

#include "base/arena.h"

bool lab_leader_answer(struct leader *leader)
{
    struct lab *lab = leader->lab;
    struct arena arena;
    struct proto_message message;
    struct error error;
    if (lab->purse_ask.length == 0) {
        return false;
    }
    arena_init(&arena, 1 << 20);
    assert_int_equal(proto_decode(buf_bytes(&lab->purse_ask), &arena, &message, &error), STATUS_OK);
    buf_clear(&lab->purse_ask);
    const struct proto_purse_ask ask = message.any.purse_ask;
    struct proto_purse_state states[12] = {0};
    leader->is_released = leader->is_released && memcmp(leader->ledger, ask.ledger.data, BOOK_ID_BYTES) == 0;
    memcpy(leader->ledger, ask.ledger.data, BOOK_ID_BYTES);
    for (size_t i = 0; i < ask.wishes_count; i++) {
        const struct proto_purse_wish *wish = &ask.wishes[i];
        struct proto_purse *purse = &states[i].purse;
        const uint64_t held = leader->unspent + wish->purse.ceiling;
        const uint64_t rest = leader->limit - MIN_OF(held, leader->limit);
        const uint64_t more = wish->wants <= rest && !leader->is_released ? MIN_OF(wish->wants + wish->ahead, rest) : 0;
        *purse = wish->purse;
        if (more > 0) {
            purse->incarnation = 1;
            purse->index = ++leader->index;
            purse->ceiling += more;
        }
        states[i].exhausted = wish->wants > rest && leader->unspent == 0 && wish->purse.ceiling == wish->purse.spent;
        leader->ceiling = purse->ceiling;
        leader->spent = purse->spent;
        assert_true(purse->spent <= purse->ceiling && purse->ceiling <= leader->limit);
    }
    const struct proto_message said = {.opcode = PROTO_PURSE_ANSWER,
                                       .any.purse_answer = {.ledger = ask.ledger,
                                                            .incarnation = 1,
                                                            .hour = HOUR,
                                                            .purses = states,
                                                            .purses_count = ask.wishes_count,
                                                            .is_closed = leader->is_released,
                                                            .sequence = ask.sequence}};
    lab_leader_says(lab, &said);
    arena_free(&arena);
    return true;
}
