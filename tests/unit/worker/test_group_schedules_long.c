/* Random schedules over replicas of every layout, for each family's kind of model and all types: which streams, when they arrive, how long steps are, how many run at
 * once, how small the pools are (so that streams are thrown out and prefixes evicted), how many replicas there are and
 * how each is cut, TP 1 to 4 × PP 1 to 3, are drawn from a seed. So is what happens to them: streams move to another
 * replica in the middle; prefixes are fetched from wherever they are, for streams that wait and for none yet, some of
 * them not to their end; replicas are gone between two steps and come back with their pool, cut in another way. Each
 * stream's tokens must be those of that stream alone on one rank, without drafts, and in the end nobody holds a block.
 *
 * The fetched bytes are copied here, where shoal-engine has its link thread (test_pulls_chain). $SHOAL_SCHEDULES says
 * how many schedules (200), $SHOAL_SCHEDULE_FIRST which seed is the first (1): a failure names its seed.
 * $SHOAL_SCHEDULE_MODEL is the file of another model than the small ones with odd sizes that are made here. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/rng.h"
#include "tests/support/seeds.h"
#include "tests/unit/worker/families.h"
#include "tests/unit/worker/random_model.h"
#include "worker/engine/compute/kvpool.h"
#include "worker/engine/engine.h"

enum {
    STREAMS = 12,
    PROMPT_MAX = 90,
    NEW_MAX = 24,
    CONTEXT = 128,
    CHAIN_MAX = CONTEXT / DECODER_BLOCK_TOKENS,
    SCHEDULES = 200,
    FAMILY_SCHEDULES = 12,
    REPLICAS_MAX = 3,
    FETCHES_MAX = 16,
    NOWHERE = REPLICAS_MAX
};

struct stream {
    uint32_t ids[PROMPT_MAX + NEW_MAX], prompt_count, new_tokens; /* the prompt, then what came in this schedule */
    uint32_t want[NEW_MAX], got_count;
    struct plan_sampling sampling;
    unsigned arrives; /* before this step; UINT32_MAX: not at all */
    unsigned at;      /* its replica */
    uint64_t handle;  /* of its last submission */
    bool done;
};

struct replica {
    struct engine_config config;
    struct engine *engine;
    int pool_file;
};

/* Blocks on their way from one replica to another. */
struct fetch {
    bool busy;
    unsigned from, to; /* `from` NOWHERE: it is gone, and so is what was not copied yet */
    uint64_t handle;
    struct batch_pull pull;
    uint32_t pinned[4096], pinned_count;
    uint32_t good; /* copied */
    uint32_t ends; /* when so many are */
};

static struct stream streams[STREAMS];
static const struct model_desc *model;

/* The running schedule. */
static struct rng rng;
static struct replica replicas[REPLICAS_MAX];
static unsigned replicas_count;
static struct fetch fetches[FETCHES_MAX];
static uint64_t handles;
static struct counts {
    unsigned moves, losses, fetched, kept, accepted, rejected;
} counts; /* of all schedules: that things did happen */

static unsigned below(unsigned bound)
{
    return (unsigned)rng_below(&rng, bound);
}

static void make_streams(void)
{
    const unsigned vocab = (unsigned)MIN_OF(model->vocab_size, (size_t)RANDOM_VOCAB);
    rng_init(&rng, 5);
    for (uint32_t s = 0; s < STREAMS; s++) {
        struct stream *stream = &streams[s];
        stream->prompt_count = 1 + below(PROMPT_MAX);
        memset(stream->want, 0, sizeof(stream->want));
        stream->new_tokens = 1 + below(NEW_MAX);
        for (uint32_t i = 0; i < stream->prompt_count; i++) /* shared beginnings, for the prefix cache */
            stream->ids[i] = i < 8 * (s % 5) ? (i * 13 + 5) % vocab : below(vocab);
        stream->sampling = (struct plan_sampling){.top_p = 1, .seed = s, .temperature = s % 2 == 0 ? 0.0f : 1.2f};
    }
}

/* ── blocks that travel ──────────────────────────────────────────────────────────────────────────────────────── */

static void end_fetch(struct fetch *fetch)
{
    if (fetch->from != NOWHERE)
        engine_unlend(replicas[fetch->from].engine, fetch->pinned, fetch->pinned_count);
    if (fetch->to != NOWHERE)
        engine_pull_end(replicas[fetch->to].engine, fetch->handle, fetch->good);
    counts.fetched += fetch->good;
    fetch->busy = false;
}

/* The next block; what is cut off leaves bytes behind that nobody may believe. */
static void go_on(struct fetch *fetch)
{
    if (fetch->from == NOWHERE || fetch->to == NOWHERE || fetch->good == fetch->ends) {
        if (fetch->to != NOWHERE && fetch->good < fetch->pull.count)
            memset(kvpool_block(engine_pool(replicas[fetch->to].engine), fetch->pull.blocks[fetch->good]), 0x3c, 64);
        end_fetch(fetch);
        return;
    }
    const struct kvpool *from = engine_pool(replicas[fetch->from].engine),
                        *to = engine_pool(replicas[fetch->to].engine);
    const uint32_t block = fetch->pinned[fetch->pull.first + fetch->good];
    assert_true(kvpool_verify(from, block));
    assert_int_equal(from->block_bytes, to->block_bytes);
    memcpy(kvpool_block(to, fetch->pull.blocks[fetch->good]), kvpool_block(from, block), from->block_bytes);
    fetch->good++;
}

static struct fetch *free_fetch(void)
{
    for (unsigned i = 0; i < FETCHES_MAX; i++) {
        if (!fetches[i].busy)
            return &fetches[i];
    }
    return NULL;
}

/* What another replica has of the chain: for the stream that waits under this handle, or `ahead` of any. */
static void begin_fetch(unsigned from, unsigned to, uint64_t handle, const uint8_t (*hashes)[16], uint32_t count,
                        bool ahead)
{
    struct fetch *fetch = free_fetch();
    struct engine *engine = replicas[to].engine;
    if (fetch == NULL || from == to || engine_pool(replicas[from].engine) == NULL || engine_pool(engine) == NULL)
        return;
    *fetch = (struct fetch){.from = from, .to = to, .handle = handle};
    fetch->pinned_count = engine_lend(replicas[from].engine, hashes, MIN_OF(count, (uint32_t)CHAIN_MAX), fetch->pinned);
    if (ahead) {
        fetch->busy =
            fetch->pinned_count > 0 && engine_pull_ahead(engine, handle, hashes, fetch->pinned_count, &fetch->pull);
    } else {
        const uint32_t missing = engine_pull_missing(engine, handle, fetch->pinned_count);
        fetch->busy = missing > 0;
        if (fetch->busy)
            engine_pull_begin(engine, handle, missing, &fetch->pull);
    }
    engine_unlend(replicas[from].engine, fetch->pinned, fetch->pinned_count);
    if (!fetch->busy)
        return;
    const struct batch_pull *pull = &fetch->pull; /* it names windows and states, too, which the owner may lack */
    fetch->pinned_count = engine_lend(replicas[from].engine, pull->hashes, pull->first + pull->count, fetch->pinned);
    const uint32_t ends = below(4) > 0 ? pull->count : below(pull->count);
    fetch->ends = MIN_OF(ends, fetch->pinned_count - pull->first);
}

/* ── streams ─────────────────────────────────────────────────────────────────────────────────────────────────── */

/* With all that is known of it. Its prefix comes from `holder`, or goes there for streams that are to come. */
static void submit(struct stream *stream, unsigned to, unsigned holder)
{
    struct engine *engine = replicas[to].engine;
    struct error error = {0};
    stream->at = to;
    stream->handle = ++handles;
    /* Two streams in three predict their answer, but for every fifth token: drafts are accepted and taken back. */
    uint32_t prediction[NEW_MAX];
    for (uint32_t i = 0; i < NEW_MAX; i++)
        prediction[i] = i % 5 == 4 ? stream->want[i] == 0 : stream->want[i];
    const struct engine_request request = {.stream = {.handle = stream->handle,
                                                      .ids = stream->ids,
                                                      .ids_count = stream->prompt_count + stream->got_count,
                                                      .prompt_tokens = stream->prompt_count,
                                                      .max_tokens = stream->new_tokens,
                                                      .ignore_eos = true},
                                           .sampling = stream->sampling,
                                           .prediction = prediction,
                                           .prediction_count = (stream - streams) % 3 > 0 ? stream->new_tokens : 0};
    if (engine_submit(engine, &request, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    const uint8_t(*hashes)[16];
    uint32_t hits;
    const uint32_t count = replicas_count > 1 ? engine_chain(engine, stream->handle, &hashes, &hits) : 0;
    if (count == 0)
        return;
    if (below(4) > 0)
        begin_fetch(holder, to, stream->handle, hashes, count, false);
    else
        begin_fetch(to, holder, ++handles, hashes, hits, true);
}

static bool is_running(const struct stream *stream)
{
    return stream->at != NOWHERE && !stream->done;
}

static void take(const struct engine_step *step)
{
    for (size_t i = 0; i < step->events_count; i++) {
        const struct batch_event *event = &step->events[i];
        for (uint32_t s = 0; s < STREAMS; s++) {
            struct stream *stream = &streams[s];
            if (stream->handle != event->handle) /* it has moved */
                continue;
            assert_false(stream->done);
            if (event->kind == BATCH_FINISHED) {
                stream->done = true;
                continue;
            }
            assert_true(stream->got_count < stream->new_tokens);
            counts.accepted += event->drafts.accepted;
            counts.rejected += event->drafts.rejected;
            stream->ids[stream->prompt_count + stream->got_count++] = event->id;
        }
    }
}

/* ── replicas ────────────────────────────────────────────────────────────────────────────────────────────────── */

static void open_replica(struct replica *replica)
{
    struct error error = {0};
    replica->config.desc = model;
    replica->config.ranks = (unsigned)MIN_OF((size_t)replica->config.ranks, model->q_heads);
    replica->config.stages = (unsigned)MIN_OF((size_t)replica->config.stages, model->layers);
    replica->config.context_tokens = CONTEXT;
    replica->config.pool_file = replica->config.stages > 1 ? 0 : replica->pool_file;
    if (engine_open(&replica->config, &replica->engine, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    counts.kept += engine_info(replica->engine)->blocks_kept;
}

/* Its streams go on elsewhere, or there when it is back. */
static void lose(unsigned index)
{
    for (unsigned i = 0; i < FETCHES_MAX; i++) {
        if (fetches[i].busy && fetches[i].from == index)
            fetches[i].from = NOWHERE;
        if (fetches[i].busy && fetches[i].to == index)
            fetches[i].to = NOWHERE;
    }
    engine_close(replicas[index].engine);
    replicas[index].config.ranks = 1 + below(4);
    open_replica(&replicas[index]);
    for (uint32_t s = 0; s < STREAMS; s++) {
        if (is_running(&streams[s]) && streams[s].at == index)
            submit(&streams[s], below(replicas_count), below(replicas_count));
    }
    counts.losses++;
}

static void disturb(void)
{
    struct stream *stream = &streams[below(STREAMS)];
    if (is_running(stream)) {
        const unsigned from = stream->at;
        const uint64_t handle = stream->handle;
        submit(stream, below(replicas_count), from);
        engine_cancel(replicas[from].engine, handle);
        counts.moves++;
    }
    if (below(40) == 0)
        lose(below(replicas_count));
}

/* ── schedules ───────────────────────────────────────────────────────────────────────────────────────────────── */

static bool begin_streams(unsigned step)
{
    bool any = false;
    for (uint32_t s = 0; s < STREAMS; s++) {
        struct stream *stream = &streams[s];
        if (stream->arrives == step)
            submit(stream, below(replicas_count), below(replicas_count));
        any = any || (stream->arrives != UINT32_MAX && !stream->done);
    }
    return any;
}

static bool go_on_fetching(void)
{
    bool any = false;
    for (unsigned i = 0; i < FETCHES_MAX; i++) {
        if (fetches[i].busy && below(2) == 0)
            go_on(&fetches[i]);
        any = any || fetches[i].busy;
    }
    return any;
}

/* Runs those streams that arrive at all, on the replicas as they are configured. */
static void run(void)
{
    for (unsigned r = 0; r < replicas_count; r++) {
        CHECK((replicas[r].pool_file = memfd_create("schedules", MFD_CLOEXEC)) > 0);
        open_replica(&replicas[r]);
    }
    for (uint32_t s = 0; s < STREAMS; s++) {
        streams[s].got_count = 0;
        streams[s].done = false;
        streams[s].at = NOWHERE;
    }
    bool busy = true;
    for (unsigned step = 0; busy; step++) {
        assert_true(step < 5000);
        busy = begin_streams(step);
        busy |= go_on_fetching();
        if (busy && replicas_count > 1)
            disturb();
        for (unsigned r = 0; r < replicas_count; r++) {
            struct engine_step out;
            struct error error = {0};
            if (engine_idle(replicas[r].engine))
                continue;
            busy = true;
            if (engine_step(replicas[r].engine, NULL, &out, &error) != STATUS_OK)
                fail_msg("%s", error.text);
            take(&out);
        }
    }
    for (unsigned r = 0; r < replicas_count; r++) {
        struct engine_load load;
        engine_load(replicas[r].engine, &load);
        assert_int_equal(load.batch.blocks_used, 0);
        engine_close(replicas[r].engine);
        close(replicas[r].pool_file);
    }
}

static void make_expected(void)
{
    replicas_count = 1;
    replicas[0].config =
        (struct engine_config){.threads = 1, .pool_tokens = 2 * CONTEXT, .streams_max = 1, .never_drafts = true};
    for (uint32_t alone = 0; alone < STREAMS; alone++) {
        for (uint32_t s = 0; s < STREAMS; s++)
            streams[s].arrives = s == alone ? 0 : UINT32_MAX;
        run();
        assert_int_equal(streams[alone].got_count, streams[alone].new_tokens);
        memcpy(streams[alone].want, streams[alone].ids + streams[alone].prompt_count, sizeof(streams[alone].want));
    }
}

static struct engine_config any_config(void)
{
    struct engine_config config = {.threads = 1 + below(4)};
    config.ranks = 1 + below(4);
    config.stages = below(2) == 0 ? 1 : 1 + below(3); /* several in one process have no pool to fetch from */
    config.streams_max = 1 + below(8);
    config.waiting_max = 100 * STREAMS;
    config.step_tokens_max = 16 + below(100);
    config.pool_tokens = CONTEXT + 16 * below(16);
    return config;
}

static void check_schedule(uint64_t seed)
{
    rng_init(&rng, seed);
    replicas_count = 1 + below(REPLICAS_MAX);
    for (unsigned r = 0; r < replicas_count; r++)
        replicas[r].config = any_config();
    for (uint32_t s = 0; s < STREAMS; s++)
        streams[s].arrives = below(3) == 0 ? UINT32_MAX : below(20);
    run();
    for (uint32_t s = 0; s < STREAMS; s++) {
        const struct stream *stream = &streams[s];
        if (stream->arrives != UINT32_MAX &&
            (!stream->done || stream->got_count != stream->new_tokens ||
             memcmp(stream->ids + stream->prompt_count, stream->want, sizeof(uint32_t) * stream->new_tokens) != 0))
            fail_msg("schedule %llu, %u replicas: stream %u differs", (unsigned long long)seed, replicas_count, s);
    }
}

static uint64_t number_of(const char *name, uint64_t otherwise)
{
    const char *text = getenv(name);
    return text != NULL ? strtoull(text, NULL, 10) : otherwise;
}

/* What the families have that others lack, each time in other types. */
enum shape { SHAPE_BIASES, SHAPE_NORMED_HEADS, SHAPE_NORMED_BLOCKS, SHAPE_WINDOWS, SHAPES };

static struct random_model *make_model(enum shape shape)
{
    static const enum model_type types[SHAPES][8] = {
        {MODEL_Q4_1, MODEL_Q8_0, MODEL_Q4_0, MODEL_Q4_1, MODEL_Q8_0, MODEL_Q8_0, MODEL_Q4_1, MODEL_F16},
        {MODEL_Q5_0, MODEL_BF16, MODEL_Q5_1, MODEL_Q8_0, MODEL_Q5_0, MODEL_Q5_1, MODEL_Q4_0, MODEL_Q8_0},
        {MODEL_BF16, MODEL_F16, MODEL_F32, MODEL_Q4_1, MODEL_Q8_0, MODEL_BF16, MODEL_Q5_1, MODEL_BF16},
        {MODEL_Q4_K, MODEL_Q5_K, MODEL_Q6_K, MODEL_Q5_0, MODEL_Q4_K, MODEL_Q5_K, MODEL_Q6_K, MODEL_Q6_K}};
    static const size_t windows[RANDOM_LAYERS] = {60, 0, 9};
    struct random_model *made = random_model_new(21, types[shape], shape == SHAPE_NORMED_BLOCKS, shape == SHAPE_BIASES);
    if (shape == SHAPE_NORMED_HEADS || shape == SHAPE_NORMED_BLOCKS)
        random_model_norm_heads(made);
    if (shape == SHAPE_NORMED_BLOCKS)
        random_model_norm_blocks(made);
    if (shape == SHAPE_NORMED_BLOCKS || shape == SHAPE_WINDOWS)
        random_model_set_windows(made, windows);
    return made;
}

static void run_schedules(const struct model_desc *of, uint64_t first, uint64_t count)
{
    model = of;
    make_streams();
    make_expected();
    FOR_EACH_SEED (seed, first, count)
        check_schedule(seed);
}

static void test_schedules_over_all_layouts(void **state)
{
    (void)state;
    const uint64_t first = number_of("SHOAL_SCHEDULE_FIRST", 1), count = number_of("SHOAL_SCHEDULES", SCHEDULES);
    const char *path = getenv("SHOAL_SCHEDULE_MODEL");
    struct error error = {0};
    if (path != NULL) {
        struct model_desc *opened;
        if (model_open(path, NULL, &opened, &error) != STATUS_OK)
            fail_msg("%s", error.text);
        run_schedules(opened, first, count);
        model_close(opened);
    }
    for (enum shape shape = 0; path == NULL && shape < SHAPES; shape++) {
        struct random_model *made = make_model(shape);
        printf("model %d\n", (int)shape);
        run_schedules(&made->desc, first + shape * (count / SHAPES), count / SHAPES);
        random_model_free(made);
    }
    printf("%u streams moved, %u replicas lost, %u blocks fetched, %u kept\n", counts.moves, counts.losses,
           counts.fetched, counts.kept);
}

static void test_schedules_of_a_family(void **state)
{
    struct model_desc *desc = family_open(*state);
    counts = (struct counts){0};
    run_schedules(desc, number_of("SHOAL_SCHEDULE_FIRST", 1), number_of("SHOAL_SCHEDULES", FAMILY_SCHEDULES));
    model_close(desc);
    print_message("%u streams moved, %u blocks fetched, %u drafts accepted, %u rejected\n", counts.moves,
                  counts.fetched, counts.accepted, counts.rejected);
    assert_true(counts.accepted > 0 && counts.rejected > 0);
}

int main(void)
{
    struct CMUnitTest tests[COUNT_OF(FAMILIES) + 1];
    size_t count = family_tests(test_schedules_of_a_family, tests);
    if (getenv("SHOAL_FAMILY") == NULL)
        tests[count++] = (struct CMUnitTest)cmocka_unit_test(test_schedules_over_all_layouts);
    return _cmocka_run_group_tests("schedules", tests, count, NULL, NULL);
}
