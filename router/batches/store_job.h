/* router/batches/store_job: what the core asks of the folder of files and batches (router/shell/store.h).
 *
 * A job goes out with ROUTER_STORE, is the shell's until ROUTER_STORED. Those of running batches keep their order,
 * and so do those of one tenant's clients. NOT_FOUND, FULL and CONFLICT are answers, with a sentence for the client;
 * any other status is the folder's failure. */
#ifndef SHOAL_ROUTER_BATCHES_STORE_JOB_H
#define SHOAL_ROUTER_BATCHES_STORE_JOB_H

#include "base/list.h"
#include "router/accounting/maker.h"
#include "router/batches/objects.h"
#include "sched/labels.h"

enum { STORE_TENANT_BYTES = 33, STORE_PIECE_BYTES = 256 << 10, STORE_CLAIMS_MAX = 1024 };

enum store_op {
    /* For clients. Unless it says otherwise, `data` comes back as the JSON of the answer. */
    STORE_RESERVE, /* room for an upload of `bytes`; 0: of `offset`, or less if that is all the room, which `bytes` then says */
    STORE_WRITE,   /* `data` at `offset` of it; with a `record`, that is all */
    STORE_DISCARD, /* it is given up */
    STORE_GET,
    STORE_LIST, /* `bytes` objects after the ID `other`; `id` is their prefix */
    STORE_READ, /* `data` is a piece of a file at `offset`; `bytes` its whole length */
    STORE_DELETE,
    STORE_CREATE, /* a batch with that `record`, of the file `other` */
    STORE_CANCEL,
    STORE_SURVEY, /* `found` has the records of the last `bytes` batches of `tenant`; "": of all tenants' open ones */
    /* For running batches. */
    STORE_POLL,  /* claims open batches that no router has, and finds cancelled ones: `found`. `data` has store_rules */
    STORE_INPUT, /* gives `input` its next piece */
    STORE_COMMIT,  /* appends `data` and `errors`, then replaces the `record` */
    STORE_RELEASE, /* gives up the claim, and clears up if the batch is over */
    STORE_RECORD,  /* reads the `record` of a batch, whoever has claimed it; empty: it is gone */
    STORE_SWEEP,   /* deletes what has expired of the tenant after `tenant`, which it then names; "": that was all */
    /* For stored responses. One that is older than `keep_s` is not found. */
    STORE_GET_RESPONSE, /* these two as STORE_GET and STORE_DELETE */
    STORE_DELETE_RESPONSE,
    /* `record` is the response `id`, and `other` the one before it. `data` is two JSON arrays with a comma between them: its output,
     * which ends at `offset`, and its own input. LIMIT: there is no room. */
    STORE_SAVE_RESPONSE,
    /* `record` is openai_stored's `wanted`. `data` comes back with at most `bytes`, as a JSON object. Its "chain" has the output and
     * the input of the previous response, then of the one before that, and so on. Its "outputs" has the output of the others. */
    STORE_LOAD_RESPONSES,
    /* An operator has lowered the tenant's time to `keep_s`; 0: off. It keeps its place among the clients' jobs. */
    STORE_EXPIRE_RESPONSES,
    STORE_SWEEP_RESPONSES, /* as STORE_SWEEP. `data` has store_rules of the tenants that keep any */
    STORE_REMOVE           /* deletes a removed tenant's files and batches; an open batch follows when it is over */
};

enum store_filter { STORE_ANY, STORE_INPUTS, STORE_OUTPUTS, STORE_NONE };

/* Whether the router may run the batches of a tenant that has a region. Those of any other go by the rule in their record. */
struct store_rule {
    char tenant[STORE_TENANT_BYTES];
    bool is_inside;
    uint64_t keep_s; /* in place of that, for a sweep of responses */
};

struct store_found {
    struct list node;
    char tenant[STORE_TENANT_BYTES], id[OBJECT_ID_BYTES];
    struct buf record;    /* not empty: it was claimed just now */
    uint64_t cancelled_s; /* 0: it is not */
};

/* What the operator has to know of the folder. */
struct store_health {
    bool is_known;
    bool is_disk_low; /* it takes no uploads */
    struct proto_disk disk;
    char warning[320]; /* "": all is well */
};

struct store_job {
    struct list node;     /* the shell's */
    uint64_t tenant_hash; /* likewise */
    enum store_op op;
    char tenant[STORE_TENANT_BYTES], id[OBJECT_ID_BYTES], other[OBJECT_ID_BYTES];
    struct maker maker; /* who asks; what it does not see is not found */
    uint64_t wall_s, offset, bytes, keep_s;
    enum store_filter filter; /* LIST */
    bool is_ascending;        /* LIST */
    bool checks_room;         /* COMMIT: afterwards, */
    bool is_full;             /* … and the tenant or the disk has none */
    struct buf data, errors, record;
    struct batch_input *input;
    const struct labels *labels; /* POLL: the router's */
    struct list found;
    enum status status;
    struct error error;
    struct store_health health; /* the shell's: after a POLL, and after a batch was paused */
    bool is_out;                /* the core's */
};

void batches_tenant_folder(const struct proto_view_tenant *tenant, char out[STORE_TENANT_BYTES]);
const struct store_rule *store_job_rule(const struct store_job *job); /* of `tenant`; NULL: it has none */
void store_job_init(struct store_job *job);
void store_job_free(struct store_job *job); /* what is in it, but `input`; it can be used again */

#endif
