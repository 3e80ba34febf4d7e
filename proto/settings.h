/* proto/settings: one table of a model's settings. Flags, the fleet file and its schema, `shoal model show`, the
 * reference page and "does this change restart engines?" all follow from it.
 *
 * A setting is a field of struct proto_view_model. The state machine stores that record whole, so snapshots, backups and
 * history need no code per setting. To add one:
 *
 *   1. proto/messages.def      a field of view_model, with a new tag and its format level
 *   2. proto/settings_table.c  its row
 *
 * Models stored earlier have zero in the new field, so zero (or empty) must be its default. Pure. */
#ifndef SHOAL_PROTO_SETTINGS_H
#define SHOAL_PROTO_SETTINGS_H

#include "proto/proto.h"

/* In the order of enum decoder_kv_type. */
#define SETTING_KV_TYPES        "f32|f16|bf16|int8"
#define SETTING_KV_TYPE_DEFAULT "f16"
/* In the order of enum decoder_attention. */
#define SETTING_ATTENTIONS "dense|sparse|sparse-half|sparse-eighth"
#define SETTING_ATTENTION_HELP                                                                                         \
    "With sparse, tokens read only a quarter of a long context (or a half, or an eighth); faster, but the output "     \
    "changes"
#define SETTING_SHARING_CURE                                                                                           \
    "its server can't keep tenants' caches apart: set --shared-cache on, or name one tenant with --tenants"
#define SETTING_OFF_ON     "off|on"
#define SETTING_PER_MINUTE "/min" /* a unit */
/* shoal's own engine, then the rows of worker/kinds. */
#define SETTING_ENGINES      SETTING_FILE_ENGINES "|" SETTING_HOSTED_ENGINES
#define SETTING_FILE_ENGINES "shoal|vllm|llama.cpp|sglang|tensorrt-llm|completions|onnx"
/* Those that are only an API at a URL, and need no files. */
#define SETTING_HOSTED_ENGINES "openai|anthropic"
/* The one that is a library in shoal's engine, not a server. */
#define SETTING_ENGINE_ONNX "onnx"
/* Those that can run one replica on several nodes. */
#define SETTING_PIPELINED_ENGINES "shoal|vllm|sglang"
/* Those that run data-parallel ranks behind one address. */
#define SETTING_DATA_PARALLEL_ENGINES "vllm|sglang"
/* Other servers whose replicas can fetch KV blocks from one another. */
#define SETTING_TRANSFERRING_ENGINES "vllm|sglang"
#define SETTING_STORE_ARGUMENT       "--hicache-storage-backend" /* of SGLang, which has room for one */
/* Those that can be kept warm, and the share of a whole GPU that such a server takes. The rest is for those that sleep. */
#define SETTING_SLEEPING_ENGINES "vllm|sglang"
#define SETTING_WARM_GPU_SHARE   0.85
#define SETTING_USABLE_GPU_SHARE 0.98 /* by all processes together */
/* Those that take images. */
#define SETTING_SEEING_ENGINES "vllm|llama.cpp|sglang|" SETTING_HOSTED_ENGINES
/* Those that apply LoRA adapters, and the argument without which the other servers among them don't. */
#define SETTING_ADAPTING_ENGINES  "shoal|vllm|sglang"
#define SETTING_ADAPTING_ARGUMENT "--enable-lora"

enum { SETTINGS_MAX = 128, SETTING_STAGES_MAX = 16, SETTING_ALIASES_MAX = 16, SETTING_URLS_MAX = 64 };
enum { SETTING_ARGUMENTS_MAX = 64, SETTING_ARGUMENTS_BYTES_MAX = 4096 }; /* together, with a zero after each */
enum { SETTING_BUILD_BYTES_MAX = 24, SETTING_SERVER_BYTES = 42 /* KIND@BUILD and a zero */ };
enum { SETTING_LAYOUT_BYTES = 40 };
enum { SETTING_RANKS_MAX = 64, SETTING_VARIABLES_MAX = 32, SETTING_VARIABLE_BYTES_MAX = 128 };
enum {
    SETTING_TTFT_MS = 2000,
    SETTING_SHRINK_AFTER_S = 300,
    SETTING_KV_HOST_MIB = 16384,
    SETTING_IMAGE_TOKENS = 1600,
    SETTING_MAX_OUTPUT = 16384,
    SETTING_IDLE_S = 1800,
    SETTING_START_LIMIT_S = 1800
}; /* what 0 stands for */

enum setting_type {
    SETTING_NUMBER, /* uint64_t */
    SETTING_PRICE,  /* uint64_t: written per million tokens, stored per token */
    SETTING_SWITCH, /* bool: the first of two words is false */
    SETTING_WORD,   /* struct bytes: one of the words; empty means the default */
    SETTING_TEXT,   /* struct bytes */
    SETTING_LIST,   /* a pointer to records of one text, like struct proto_name, then their count; a repeatable flag */
    /* Only in the tables of tenants, keys and nodes (proto/tenant_settings.c, operate/manifest/manifest_fields.c): */
    SETTING_URL,    /* struct bytes */
    SETTING_HASH,   /* struct bytes */
    SETTING_CHOICE, /* uint64_t: the position of one of the words */
    SETTING_MONEY,  /* uint64_t: an amount in 10^-10 */
    SETTING_HOURLY, /* uint64_t: a price per hour */
    SETTING_TIME    /* uint64_t: seconds since 1970; 0: never */
};

/* What a text, or each item of a list, must look like. */
enum setting_syntax {
    SETTING_ANY,
    SETTING_NAME,
    SETTING_LABEL,
    SETTING_LABEL_KEY,
    SETTING_SOURCE,
    SETTING_SHARE,
    SETTING_SHARE_OR_NONE,
    SETTING_SHARES,
    SETTING_DECIMAL,
    SETTING_DATE,
    SETTING_ABILITY,       /* proto/foreign/abilities.h */
    SETTING_SCHEDULE,      /* proto/schedule.h */
    SETTING_CLAIMS,        /* a JSON object of texts */
    SETTING_REQUEST_FIELDS /* a JSON object */
};

/* What a change does to a running model. */
enum setting_effect {
    SETTING_ROUTING = 1 << 0,   /* routers apply it to the next request */
    SETTING_SCALE = 1 << 1,     /* replicas start or stop */
    SETTING_ROLES = 1 << 2,     /* replicas get other roles */
    SETTING_PLACEMENT = 1 << 3, /* only the scheduler reads it; routers are not told */
    SETTING_FETCH = 1 << 4,     /* nodes are told where the files are */
    SETTING_RESTART = 1 << 5,   /* engines restart where they are */
    SETTING_RELAYOUT = 1 << 6,  /* replicas are placed again */
    SETTING_ROLLOUT = 1 << 7,   /* the next change that restarts engines goes by it; routers are not told */
    SETTING_RESTARTS_ENGINES = SETTING_RESTART | SETTING_RELAYOUT
};

/* Which changes delete data, widen access or drop a price. A fleet file or a revert asks before it makes one, and a restore takes
 * it back (coordinator/take_back.h). A switch or a word is its position, but a switch's third word is its lowest. Any other
 * text both falls and rises. */
enum setting_risk {
    SETTING_UNRATED = 0,      /* no row may be */
    SETTING_SAFE = 1 << 0,    /* none does */
    SETTING_FALLS = 1 << 1,   /* a number falls, or a list loses a name */
    SETTING_RISES = 1 << 2,   /* a number rises, or a list gains a name */
    SETTING_CLEARED = 1 << 3, /* it becomes zero or empty, which is the loosest: all, unlimited, or free */
    SETTING_CHANGES = SETTING_FALLS | SETTING_RISES,
    SETTING_WIDENS = SETTING_RISES | SETTING_CLEARED
};

struct setting {
    const char *group; /* the map that holds it in YAML and JSON; NULL: none. A group's rows are adjacent. */
    const char *name;
    size_t offset; /* in its record */
    enum setting_type type;
    enum setting_effect effect;
    enum setting_risk risk;
    const char *harm; /* of such a change: completes "Model M will ". After a final blank comes the former value. */
    const char *help;

    uint64_t least, most;    /* of a number, a text's bytes, or a list's items */
    uint64_t item_bytes_max; /* of a list */
    const char *words;       /* "a|b|c" */
    uint64_t otherwise;      /* the default: a number, or the position of a word */
    size_t third_offset;     /* of a switch that has got a third word: the bool that stands for it */
    enum setting_syntax syntax;
    bool is_plus_one;  /* stored as the number + 1, so that 0 can mean none */
    bool zero_is_one;  /* 1 is stored as 0, which older format levels can hold */
    bool is_always;    /* exported even where it is the default */
    bool for_adapters; /* a LoRA adapter has it, too; of the others, its base's apply */

    const char *flag;  /* of `shoal model add` and `set`; NULL: none. The group's name: one flag for the whole group */
    const char *value; /* what --help calls its value */
    uint64_t flag_unit_us; /* not 0: the flag takes a duration, which is stored in this unit */
    bool is_in_up;         /* `shoal up` has the flag, too */
    bool flag_refuses_0;   /* only a fleet file can reset it */
    bool flag_is_verbatim; /* the flag stores the default word as it is, not as empty */

    const char *label; /* in `shoal model show`; NULL: the name */
    const char *unit;
    const char *unset; /* what zero or empty means, if not "none" */
};

extern const struct setting settings[];
extern const size_t settings_count;

/* ---- one setting, in the record that its table describes ---- */

/* The field, of the C type that enum setting_type names. */
void *setting_field(const struct setting *setting, void *record);
size_t setting_bytes(const struct setting *setting); /* the size of that type */
bool setting_is_text(const struct setting *setting); /* its field is a struct bytes */
/* Of a uint64_t or a switch. */
uint64_t setting_number(const struct setting *setting, const void *record);
void setting_set_switch(const struct setting *setting, void *record, uint64_t position); /* of its word */
/* Of a text; of a word or a switch, the word that applies. */
struct bytes setting_text(const struct setting *setting, const void *record);
const struct proto_name *setting_list(const struct setting *setting, const void *record, size_t *count);
void setting_set_list(const struct setting *setting, void *record, struct proto_name *items, size_t count);
/* Sets it to its default. */
void setting_reset(const struct setting *setting, void *record);
/* Whether both mean the same: an empty word equals the default one. */
bool setting_equal(const struct setting *setting, const void *a, const void *b);
/* Whether it is zero or empty. */
bool setting_is_clear(const struct setting *setting, const void *record);
/* Whether it changes in the direction of its `risk`. */
bool setting_is_risked(const struct setting *setting, const void *before, const void *after);
/* Texts and lists are shared, not duplicated. */
void setting_copy(const struct setting *setting, void *to, const void *from);
/* Appends the default, as people read it. False: it is "none", and nothing was appended. */
bool setting_write_default(const struct setting *setting, struct buf *out);
/* Whether the row at `position` is in the same group as the one before it. */
bool setting_continues_group(size_t position);

/* In "a|b|c". Empty, or -1: there is no such word. */
struct bytes setting_word_at(const char *words, uint64_t position);
int setting_word_position(const char *words, struct bytes word);

/* ---- whole records ---- */

bool settings_names_have(const struct proto_name *names, size_t count, struct bytes name);
/* Whether another inference server runs the model, and not shoal's own engine. */
bool settings_are_foreign(const struct proto_view_model *model);
/* Cuts "vllm@nightly" down to its kind, and returns the build. Without a name after an @, the text stays whole. */
struct bytes settings_cut_build(struct bytes *engine);
bool settings_is_build(struct bytes name);
/* "vllm@nightly", or "vllm" without a build; returns `out`. */
const char *settings_server(struct bytes kind, struct bytes build, char out[SETTING_SERVER_BYTES]);
/* Where nodes and routers fetch its files: `from`, or else a path that is a URL (hub/remote.h), from its "//" on. */
struct bytes settings_source(const struct proto_view_model *model);
/* Whether others run its servers, so that shoal needs only the tokenizer and takes no devices. */
bool settings_are_attached(const struct proto_view_model *model);
/* Whether its engine is one of SETTING_HOSTED_ENGINES; and whether a third party runs that, and charges for it. */
bool settings_are_hosted(const struct proto_view_model *model);
bool settings_are_of_provider(const struct proto_view_model *model);
/* Whether it is a LoRA adapter, which runs on the replicas of its base and has none of its own. */
bool settings_are_of_adapter(const struct proto_view_model *model);
/* False for what an adapter leaves to its base. */
bool setting_applies(const struct setting *setting, const struct proto_view_model *model);
/* Whether it has a range of replicas. Then `replicas` is not a setting: the state machine writes it with each scaling step. */
bool settings_scale(const struct proto_view_model *model);
/* Its range; both are `replicas` for a fixed size. */
/* Differs once the model has changed so that its earlier traffic misleads: its version, its fixed size or its response cache. Not 0. */
uint32_t settings_setup(const struct proto_view_model *model, uint64_t version);
uint64_t settings_replicas_min(const struct proto_view_model *model);
uint64_t settings_replicas_max(const struct proto_view_model *model);
/* The fewest replicas that it has while it runs: its minimum, one for each role, and at least one. */
uint64_t settings_replicas_floor(const struct proto_view_model *model);
/* Its `replicas`, or none while it rests. */
uint64_t settings_replicas_wanted(const struct proto_view_model *model);
/* Whether its range begins at 0. */
bool settings_may_rest(const struct proto_view_model *model);
uint64_t settings_ttft_ms(const struct proto_view_model *model);
/* Whether its tokens cost anything. */
bool settings_have_price(const struct proto_view_model *model);
/* With the batch discount. */
void settings_copy_prices(struct proto_view_model *to, const struct proto_view_model *from);
/* What one of its prices comes to in a batch, rounded down. */
uint64_t settings_batch_price(const struct proto_view_model *model, uint64_t price);
/* Sets what follows from other settings: an adapter has no replicas, an attached model has one per URL, and a model with a range begins at its
 * floor. `says_replicas`: they were given in the same change and stay, for settings_check_engine to compare. */
void settings_imply(struct proto_view_model *model, bool says_replicas);
/* What placement counts for one replica: declared for another server, else as the nodes reckoned it. */
uint64_t settings_memory_bytes(const struct proto_view_model *model);
/* Host memory that each replica needs besides, for its prefix cache; 0: it has none there. */
uint64_t settings_kv_host_mib(const struct proto_view_model *model);
bool settings_tier_is_in_shm(const struct proto_view_model *model); /* its server keeps that memory in /dev/shm */
/* Why it can't have that memory; NULL: it can. */
const char *settings_offload_fault(const struct proto_view_model *model);
/* The parts of a replica that are placed on a node each: `nodes`, or else pp. Placement and agents call them stages. */
uint64_t settings_stages(const struct proto_view_model *model);
/* The devices of one of those: its share of tp × pp × dp. */
uint64_t settings_ranks(const struct proto_view_model *model);
/* "tp=2,pp=1" or "tp=1,dp=16,nodes=2", as --layout takes it; returns `out`. */
const char *settings_layout(const struct proto_view_model *model, char out[SETTING_LAYOUT_BYTES]);
/* What one device must hold of the weights in another server, judged by the model's files; 0: they don't tell. */
uint64_t settings_rank_weights_bytes(const struct proto_view_model *model);
size_t settings_variables_bytes(const struct proto_view_model *model); /* with a zero after each */
/* The length of the environment variable's name that the text begins with; 0: it begins with none. */
size_t settings_variable_length(struct bytes text);
size_t settings_arguments_bytes(const struct proto_argument *arguments, size_t count); /* with a zero after each */
/* STATUS_INVALID: a setting doesn't go with the model's engine; the error names both. For operators' tools. The state
 * machine doesn't ask, so that a release can allow more without a new format level. */
MUST_CHECK enum status settings_check_engine(const struct proto_view_model *model, struct error *error);
/* The part of that which is about providers, and their prices. */
MUST_CHECK enum status settings_check_hosted(const struct proto_view_model *model, struct error *error);
/* What the model's server may cache for all tenants alike, although nobody has set --shared-cache. */
enum settings_sharing { SETTINGS_SHARES_NOTHING, SETTINGS_SHARES_IMAGES, SETTINGS_SHARES_PROMPTS };
enum settings_sharing settings_sharing(const struct proto_view_model *model);
/* The one tenant that may use such a cache: the first of the model's tenants, or else `default`. */
struct bytes settings_sole_tenant(const struct proto_view_model *model);
bool settings_name_pooling(const struct proto_view_model *model); /* of an ONNX graph, in its arguments */
/* A setting that would have no effect, or a wrong one; NULL: there is none. Earlier releases stored such models, so `status` names
 * them, and only new or changed ones are refused. `has_others`: a model without a list of tenants counts as one with several. */
const char *settings_unsettled(const struct proto_view_model *model, bool has_others);
/* STATUS_INVALID: that model, which has the name of the adapter's base, can't run it. NULL: there is no such model. */
MUST_CHECK enum status settings_check_base(const struct proto_view_model *adapter, const struct proto_view_model *base,
                                           struct error *error);
/* STATUS_INVALID: the tenant can't be removed, since a later one of that name would get its models. */
MUST_CHECK enum status settings_check_owner(const struct proto_view_model *models, size_t count, struct bytes tenant,
                                            struct error *error);
/* The enum setting_effect bits of all that differs, the list of files included. */
unsigned settings_effects(const struct proto_view_model *before, const struct proto_view_model *after);
/* Whether that version of the model has the legacy embedding pipeline. */
bool settings_are_legacy(const struct proto_view_model *model, const struct proto_view_model *version);
/* The position among SETTING_ATTENTIONS; 0 is dense. */
unsigned settings_attention(const struct proto_view_model *model);
/* Whether the two have other weights or another tokenizer, as far as their records show, other attention, or run in other kinds
 * of server: a stream that began with the one can't go on with the other. */
bool settings_change_weights(const struct proto_view_model *before, const struct proto_view_model *after);
/* Copies the fields that only the state machine writes: changed_index, and those about versions and scaling. `from`
 * NULL clears them. */
void settings_copy_state(struct proto_view_model *to, const struct proto_view_model *from);
/* The part of that which belongs to the model and not to one of its versions. A model with a range keeps the size that
 * `from` has, as far as its own range and roles allow. */
void settings_copy_scale(struct proto_view_model *to, const struct proto_view_model *from);
void settings_clear_demotion(struct proto_view_model *model);
/* In every field, whether it is a setting or not. */
bool settings_equal(const struct proto_view_model *a, const struct proto_view_model *b);
/* A deep copy in one allocation, for mem_free. Its texts are zero-terminated. */
struct proto_view_model *settings_clone(const struct proto_view_model *model);
struct proto_view_tenant *settings_clone_tenant(const struct proto_view_tenant *tenant);
struct proto_view_issuer *settings_clone_issuer(const struct proto_view_issuer *issuer);

#endif
