/* next_turn: see next_turn.h. */
#include "router/request/next_turn.h"

#include "base/check.h"
#include "base/mem.h"
#include "router/request/stream.h"

void next_turns_init(struct next_turns *turns)
{
    *turns = (struct next_turns){0};
    list_init(&turns->list);
}

static void drop(struct next_turns *turns, struct next_turn *turn)
{
    list_remove(&turn->node);
    turns->count--;
    turns->bytes -= turn->bytes;
    openai_request_free(&turn->request);
    text_model_drop(turn->words);
    buf_free(&turn->added);
    mem_free(turn);
}

void next_turns_free(struct next_turns *turns)
{
    LIST_FOR_EACH (node, &turns->list) {
        drop(turns, LIST_ENTRY(node, struct next_turn, node));
    }
}

bool next_turn_is_likely(const struct openai_request *request, size_t body_bytes)
{
    return request->kind == OPENAI_CHAT && request->add_generation_prompt && !request->continue_final_message &&
           !request->summarizes && request->prompts_count == 0 && body_bytes >= NEXT_TURN_BODY_BYTES_MIN;
}

struct next_turn *next_turns_add(struct next_turns *turns, struct stream *stream)
{
    struct request *request = stream->request;
    const struct parts *answer = request_takes_parts(request) ? &stream->said : &stream->parts;
    size_t bytes = request->body_bytes + answer->data.length;
    if (turns->count == NEXT_TURNS_MAX || turns->bytes + bytes > NEXT_TURNS_BYTES_MAX ||
        request->body_bytes > NEXT_TURN_FREE_BYTES + NEXT_TURN_BYTES_PER_ANSWER_BYTE * answer->data.length) {
        return NULL;
    }
    struct next_turn *turn = mem_new(struct next_turn);
    buf_init(&turn->added, JSON_LENGTH_MAX);
    openai_write_next_turn(&turn->added, &request->answer, answer);
    turn->number = ++turns->last;
    turn->words = text_model_hold(request->words);
    turn->request = request->asked;
    request->asked = (struct openai_request){0};
    turn->wall_s = request->wall_s;
    turn->bytes = bytes;
    turns->count++;
    turns->bytes += bytes;
    list_push_back(&turns->list, &turn->node);
    return turn;
}

void next_turns_remove(struct next_turns *turns, uint64_t number)
{
    LIST_FOR_EACH (node, &turns->list) {
        struct next_turn *turn = LIST_ENTRY(node, struct next_turn, node);
        if (turn->number == number) {
            drop(turns, turn);
            return;
        }
    }
    UNREACHABLE();
}

void next_turn_encode(struct next_turn *turn)
{
    text_model_prepare(turn->words, &turn->request, buf_bytes(&turn->added), turn->wall_s);
    openai_request_free(&turn->request); /* here and not on the loop's thread, since it may take a while */
}
