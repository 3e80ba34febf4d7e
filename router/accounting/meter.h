/* router/accounting/meter: counts what each request used, at the prices that it was admitted with.
 *
 * The core reports tokens before it sends them to a client. The meter adds them to the totals of /metrics and to the
 * usage journal (router/accounting/book.h), by key, model and the hour of the request's first token. If the journal is
 * full, coarser rows are used, and that is logged. The open batch is sealed every second, or sooner on request, but not
 * while the previous one is unacknowledged, so batches don't pile up. Amounts saturate at 2⁶⁴ − 1.
 *
 * A prompt costs its tokens at the lower of the input and cached prices, and a surcharge that depends on how many were cached. Some
 * servers tell that only at the end. Until then the guess and its surcharge move from each open batch to the next, since a sealed one
 * can't be corrected. So they stand if the process is killed. Guesses beyond METER_GUESS_ROWS rows are only in memory. Pure. */
#ifndef SHOAL_ROUTER_ACCOUNTING_METER_H
#define SHOAL_ROUTER_ACCOUNTING_METER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "base/map.h"
#include "router/accounting/book.h"
#include "router/accounting/totals.h"
#include "router/fleet/view.h"

enum { METER_GUESS_ROWS = BOOK_ROWS / 4 };

/* What the prefix cache means for the bill of some prompts. */
struct meter_cached {
    uint64_t tokens, surcharge;
};

/* One request's metering state; zeroed at first. */
struct meter_account {
    struct book_whose whose;                          /* hour 0: nothing was counted yet */
    uint64_t price_input, price_cached, price_output; /* of a token */
    uint64_t price_pinned;                            /* of a token-hour */
    uint64_t amount;                                  /* charged so far */
    bool is_known;                                    /* another router has counted it as a request */
    uint64_t batch;                                   /* in which it has this row, */
    struct book_row *row;
    struct total *total;
    struct book_row *aside; /* not NULL: it is counted there instead, for a later meter_add */
    struct meter_cached guess;
    struct book_row *guess_row; /* of the open batch, which has the guess; NULL: none has */
    struct list node;           /* then: in meter.guesses */
};

struct meter {
    struct book *book; /* the caller's */
    struct map rows;   /* of the open batch: struct book_whose → struct book_row */
    struct totals totals;
    struct list guesses;
    struct total unseen; /* of what is counted aside */
    uint64_t looked_us;  /* when it last looked at what is to be sealed, and told; 0: it shall look at once */
    uint64_t coarse;     /* the last batch in which rows had to join others */
};

void meter_open(struct meter *meter, struct book *book);
void meter_close(struct meter *meter);

void meter_admit(struct meter_account *account, const struct view_caller *caller, const struct proto_view_model *model);
void meter_name_alias(struct meter_account *account, const char *alias); /* after that; "": none was asked for */
/* After that, for a batch's line: it has the model's discount, and is counted in `aside`, which is zero. */
void meter_defer(struct meter_account *account, const struct proto_view_model *model, struct book_row *aside);
void meter_add(struct meter *meter, const struct proto_usage_row *row);
/* `hour`: of now; a request stays in the hour of its first call. */
void meter_input(struct meter *meter, struct meter_account *account, uint64_t hour, uint64_t tokens, uint64_t cached);
/* Instead of that, if `cached` is a guess. meter_settle must follow, once for all of the account's guesses. */
void meter_guess_input(struct meter *meter, struct meter_account *account, uint64_t hour, uint64_t tokens,
                       uint64_t cached);
/* An amount that stands until meter_settle, too. */
void meter_advance(struct meter *meter, struct meter_account *account, uint64_t hour, uint64_t amount);
void meter_settle(struct meter *meter, struct meter_account *account, struct meter_cached cached);
uint64_t meter_surcharge(const struct meter_account *account, uint64_t tokens, uint64_t cached);
void meter_output(struct meter *meter, struct meter_account *account, uint64_t hour, uint64_t tokens);
void meter_pins(struct meter *meter, struct meter_account *account, uint64_t hour, uint64_t token_hours);

/* Seals what is due. The number of the batch to tell the coordinators now; 0: none. */
uint64_t meter_tick(struct meter *meter, uint64_t now_us, bool hurry);
/* Nothing waits to be sealed or told. */
bool meter_is_settled(const struct meter *meter);

/* The id of a caller's key: 12 digits. */
enum { METER_KEY_ID_BYTES = 13 };
void meter_key_id(const struct proto_view_key *key, char out[METER_KEY_ID_BYTES]);

#endif
