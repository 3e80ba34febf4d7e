/* generate: see script.h. This is swarm testing (Groce et al., 2012): features that are left out let the others reach deeper.
 *
 * A step is a row of a table, in which {a|b} is one of its choices and $X a name. A seed that has a feature starts with its setup,
 * and then draws from its steps. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/input/value.h"
#include "base/mem.h"
#include "base/rng.h"
#include "proto/settings.h"
#include "tests/cluster/script.h"

enum { LINE_BYTES_MAX = 4096, STEPS_MAX = 8, GAP_S_MAX = 24 };

/* In a row, ';' begins the next step, and "+N" lets N seconds pass. $M is a model and $O another one, $N a node, $T a tenant and $R
 * its router, $F a file, and $S a setting from proto/settings_table.c. Each keeps its value throughout the row. */
struct feature {
    const char *setup;
    const char *steps[STEPS_MAX];
};

#define WAIT    "{--detach|--detach|--timeout 10}"
#define ENDS    "{;+10;heal|;+40;heal|}"
#define WEIGHTS "/models/{a|b|c|d}.gguf"

/* clang-format off */
static const struct feature always = {
    "shoal node set n1 --label region=eu;shoal node set n2 --label region=eu;"
    "shoal node set n3 --label region=us;shoal node set n4 --label region=us;"
    "shoal tenant add shop;shoal tenant add bank;shoal tenant add clinic;"
    "shoal budget set --tenant {shop|bank|clinic} --tokens-total 900M;key shop;key bank;key clinic;"
    "shoal model add /models/a.gguf --name chat --replicas {1|2};shoal model add /models/b.gguf --name night --replicas 1;"
    "shoal model add /models/c.gguf --name rare --replicas 1;shoal price set chat --input 55 --output 2 --pinned 100;"
    "client bank chat r2 2000 plain;client shop {chat|night} r1 {500|2000} plain",
    {"client $T $M $R {0 plain|0 plain|200 plain|2000 plain|300 agent|20000 plain|15000 long}", "shoal model set $M $S " WAIT, "shoal model set $M $S " WAIT}};

static const struct feature features[] = {
    /* regions */
    {"shoal tenant set bank --within region=us;shoal tenant set {bank --within region=us|clinic --within region=eu}",
     {"shoal tenant set {bank --within=region=us|clinic --within=region=eu|$T --within=|$T --within=region=eu}",
      "shoal node set $N --label region={eu|us|}",
      "client clinic $M r1 2000 plain{;shoal node drain n1 --detach|;shoal node drain n3 --detach;+15;shoal node undrain n3;"
      "shoal node drain n4 --detach;+15;shoal node undrain n4|}"}},
    /* scaling */
    {"shoal model set chat --replicas 1..{2|4} --shrink-after {3|30}s {--spread region|}",
     {"shoal model set $M --replicas 1..3 --shrink-after 10s " WAIT, "client $T $M $R 50 plain;+10;client $T $M $R 2000 plain",
      "shoal model set $M --replicas {0|1}..3 --schedule={UTC~daily~00:00-24:00~2..3|UTC~daily~00:00-24:00~1|} --detach"}},
    /* resting */
    {"shoal model set night --replicas 0..1 --idle {5|60}s;shoal model set {chat|rare} --replicas 0..{1|2} --idle {5|20}s",
     {"shoal model {rest|rest|wake} $M --timeout 10", "shoal model set $M --replicas 0..2 --idle 5s --priority {0|1|5} " WAIT,
      "client bank chat r2 {0|20000} plain;client shop chat r1 0 plain"}},
    /* too little memory */
    {"shoal node set n3 --label big=yes;shoal model set chat --pool-tokens 12288 {--on big=yes --replicas 0..1|} --timeout 10;"
     "shoal model set night --pool-tokens 12288 {--on big=yes --replicas 0..1|--replicas 3} --timeout 10",
     {"shoal model set $M --pool-tokens {2048|6144|12288} " WAIT, "shoal model set $M --priority {0|1|5} " WAIT}},
    /* versions */
    {"", {"shoal model set $M --path " WEIGHTS " " WAIT, "shoal model set $M --path /models/wide.gguf " WAIT}},
    /* rollouts */
    {"shoal model set {chat|$M} {--canary 50%|--canary 10%,50%|--shadow 50%|--golden /models/golden.jsonl}",
     {"shoal deploy $M --path " WEIGHTS " --canary 50% --detach", "shoal deploy {abort|abort|promote|pause|resume} $M"}},
    /* the response cache */
    {"shoal model set chat --keep-answers-s 600;client clinic chat r1 200 same",
     {"shoal model set $M --keep-answers-s 60 --detach;client $T $M $R {200|2000} same"}},
    /* pins */
    {"shoal price set night --input 1 --output 2 --pinned 9;shoal price set rare --input 1 --output 2 --pinned 9;"
     "client clinic {chat|$M} r1 {2000|20000} pinned", {"client $T $M $R {0|2000|20000} pinned"}},
    /* batches */
    {"", {"batch $T $R {20|300|1000} $M {||$O}{||||;+3;fill $R;+40;heal}"}},
    /* adapters */
    {"shoal model add /models/lora1 --base chat --name tuned --timeout 10;client clinic tuned r1 {2000|20000} plain",
     {"shoal deploy tuned --path /models/lora{1|2} --canary 50% --detach", "shoal deploy {abort|promote} tuned",
      ("shoal model set tuned --path /models/lora{1|2} " WAIT), "client $T tuned $R {0|2000} plain",
      "shoal model set tuned --tenant={clinic|} --detach"}},
    /* fallbacks and aliases */
    {"shoal model set chat --fallback rare --detach;shoal tenant set shop --fallback on;shoal tenant set bank --fallback on",
     {"shoal model set $M --fallback $O --detach", "shoal tenant set $T --fallback {on|off}",
      "shoal model set $M --alias any --weight {1|9} --detach;client $T any $R 2000 plain"}},
    /* models for some tenants, and a key for an alias */
    {"shoal model set night --alias any --detach;shoal tenant add desk;key desk --label desk --models any;client desk any r1 2000 plain",
     {"shoal model set $M --tenants={$T|shop,bank,desk|} --detach", "shoal model set $M --alias={any|} --detach",
      "shoal key set desk {--models any|--models any,chat|--expires 90d|--expires never}"}},
    /* limits and prices */
    {"", {"shoal limit set --tenant $T {--model $M|} {--requests 20/min|--tokens 9k/min|--streams 1}",
          "shoal budget set --tenant $T {--model $M|} {--day 0.5|--month 0.1|--tokens-day 20k|--tokens-month 4k} --yes",
          "shoal tenant set $T --weight {1|5};shoal model set $M --pauses {on|on|off} --scale-for-flex {on|off} --detach",
          "shoal price set $M --input {1|55} --cached {0|1} --output {2|9} --batch-discount {0|50}%", "shoal node set $N --price {1|9}"}},
    /* the other settings of tenants, keys and nodes; a later key would be lost in a revert */
    {"key shop --tier {flex|priority};key {bank|clinic} --tier {flex|priority};"
     "shoal tenant add lab;key lab --models night;client lab chat r1 20000 plain;client lab night r1 20000 plain",
     {"shoal tenant set $T {--ttft 200ms|--ttft 5s|--ttft=|--record 1h|--record off}", "shoal node set $N --copies {0|1|2}"}},
    /* models come and go */
    {"", {"shoal model remove $M --yes", "shoal model add " WEIGHTS " --name $M --replicas {1|2|0..1} " WAIT}},
    /* drains */
    {"", {"shoal node drain $N --detach --deadline 30s {||--accept-loss};+{1|20|60};shoal node undrain $N",
          "shoal node {cordon $N|drain $N --detach|undrain $N|undrain $N}"}},
    /* fleet files */
    {"save 1;save 2",
     {"{save $F|leak $T $F revoke --yes|leak $T $F rotate --overlap 0 --yes}", "apply $F {|--prune|--prune --yes} " WAIT, "revert $F",
      "save 3;edit 3 " WEIGHTS " /models/{d|typo|wide}.gguf;edit 3 55.00 77.00;apply 3 --timeout 5;apply 3 --timeout 5",
      "save 3;drop 3 nodes;{shoal tenant set $T --store-responses 2d;|}apply 3 --prune --timeout 10"}},
    /* crashes */
    {"", {"{crash $N|restart $N|restart $R|restart leader}", "kill {$N|$R|leader};+{1|10|40};heal", "kill {$N|leader}", "heal",
          "kill $N;+35;shoal node remove $N --dead --yes"}},
    /* slow loads and restarts */
    {"slow {0|5|10}", {("shoal model restart $M{||/1|/2|/3} --yes " WAIT), "mute $N;+{5|20};heal"}},
    /* the network and clocks */
    {"", {"cut {$N|$R|leader};+{1|4|20};heal", "cut {$N|$R;+40;heal|leader}", "lossy {2|20};after 30000 lossy 0", "skew {$N|$R|leader} {-300|30|300}", "heal",
          "heal"}},
    /* long answers, and one prompt from two tenants */
    {"client shop chat r2 15000 long;client shop rare r1 5000 shared;client clinic rare r1 5000 shared",
     {"client shop $M r1 2000 shared;client clinic $M r1 2000 shared"}},
    /* racks, firewalls and cuts in one direction */
    {"", {"{kill n1;kill n2|kill n3;kill n4|cut n1;cut n3|mute n2;mute n3|kill n1;kill n4;kill c1}" ENDS,
          "wall $N {||$R}" ENDS, "cut {$N|$R|leader} {in|out};+{1|4|20};heal"}},
    /* pauses, slow commits, and faults in the middle of a command */
    {"", {"{pause $N|stall $N|pause $R|pause leader};+{1|4|20};heal", "lag {20|50}",
          "lag {50|200};after {50|150|400} {kill leader|pause leader|cut leader in|cut leader out};write;+{1|10};heal;write"}},
    /* sick hosts, full disks and reboots */
    {"", {"{plague|fill} $N" ENDS, "reboot {$N|$R|leader}"}},
    /* leaping clocks, lost quorums and restores */
    {"", {"{skew $N|skew $R|skew leader|skew c1 31536000;skew c2} {3456000|31536000};+{5|40};heal",
          "kill c1;kill c2;{restart $R|crash $N|kill c3};+{5|40};heal", "backup",
          "spare $T;{backup;|}end {revoke|rotate --overlap 0} --yes;"
          "shoal {tenant set $T --store-responses 1d|limit set --tenant $T --requests 9000/min};{+5;|}restore"}},
    /* faults that never heal */
    {"", {"{kill|cut|mute|pause|wall|plague|fill} n2;abandon n2", "{kill n2;kill n4;abandon n2;abandon n4|kill c3;abandon c3}"}},
    /* requests that kill engines */
    {"", {"{deadly $T $M $R|deadly $T $M $R|job $T $R 50 $M} {exit|error|hang}"}},
    /* sick replicas, weak hardware, and clients that give up */
    {"weak n4 {1|1|2};shoal model set chat --replicas {2|2|3} --timeout 10",
     {"ail $N {slow|slow|empty|wrong};+{5|60};heal", "client $T $M $R 500 hasty;+20;client $T $M $R 2000 plain"}},
};

/* In every fourth seed. Those have no adapters, which our engine applies only on the CPU. */
static const struct feature gpus = {
    "shoal model set night --gpu-memory {0|1GiB} --timeout 10;shoal model set rare --gpu-memory {1|2}GiB --timeout 10",
    {"sick $N {0|0|1|2}", "break $N {0|0|1}", "{sick $N 0|break $N 0|hang $N};+{5|100};heal",
     "shoal node {cordon|cordon|uncordon} $N --gpu {0|1|0,1,2,3}", ("shoal model set $M --gpu-memory {0|1GiB|2GiB} " WAIT)}};

/* In every fifth seed: other servers that ail, and long answers of a low tier that overflow their KV memory. */
static const struct feature servers = {
    "shoal tenant add mill;key mill --tier flex;shoal model set chat --pool-tokens 1024 --timeout 10",
    {"client mill chat $R 200 long;+2;client mill chat $R 0 long;+{5|30}", "client mill $M $R 500 long;+5;client mill $M $R 0 long",
     "shoal model set {chat|$M} {--kv-host-memory 1MiB|--kv-host-memory 8MiB|--kv-offload off} --detach",
     "ail $N {stuck|forgetful};+{5|60};heal", "client $T chat $R 1000 hasty;ail {n1|$N} stuck;+45;heal;client $T chat $R 2000 plain"}};

/* In three of eleven seeds that have other servers. */
static const struct feature calls = {
    "client shop chat r1 5000 long",
    {"{abort|disconnect} $N", "{abort n1;abort n2;abort n3;abort n4|disconnect n1;disconnect n2;+1;abort n1;abort n2}", "hang-rank $N",
     "{choke $N|choke n1;choke n2;choke n3;choke n4|withhold $N};+{5|30};heal"}};

/* In three of twenty seeds above 2000. */
static const struct feature decisions = {"client clinic chat r2 1000 decide", {"client $T $M $R {500|2000} decide"}};

/* In three of seventeen seeds above 2000. */
static const struct feature provider = {
    "shoal model add rented --engine openai --url http://provider.test/v1 --served-name theirs --context 8k;"
    "shoal price set rented --input 1 --output 4;shoal budget set --model rented --total {0.05|0.3|9};"
    "shoal tenant add buyer;shoal tenant set buyer --providers on --fallback on;key buyer;shoal model set chat --fallback rented --detach;"
    "client buyer rented r1 {500 plain|5000 long};client buyer rented r2 {500 plain|500 hasty};client buyer chat r2 {100|2000} plain",
    {"shoal tenant set {buyer|$T|$T} --providers {on|on|off} --fallback on", "client $T rented $R {0|2000} plain",
     "client buyer {chat|rented} $R {100 plain|1000 long|200 agent};+20;client buyer chat $R 2000 plain",
     "shoal model set $M --fallback rented --detach", "disconnect n1;disconnect n2;disconnect n3;disconnect n4",
     "{restart r1|restart r2|crash n1;crash n2;crash n3;crash n4}"}};

/* In every seventh seed. */
static const struct feature warm = {
    "shoal model set night --replicas 0..1 --idle 5s --keep-warm 1h --timeout 10;client clinic night r1 20000 plain;"
    "shoal model set {chat|rare} --replicas 0..2 --idle 5s --keep-warm {30s|1h} --timeout 10",
    {"shoal model rest {night|$M} --timeout 10", ("shoal model set $M --keep-warm {off|20s|1h} " WAIT),
     "shoal model set $M --replicas 3 --detach;+10;shoal model set $M --replicas 0..1 --detach"}};

/* In every thirteenth seed. */
#define PERSON "{ada|bob|eve}"
static const struct feature people = {
    "person issuer;person members staff;person key ada;person key bob",
    {"person key " PERSON, "person {block|block|unblock|revoke} " PERSON, "person {leave|return} " PERSON,
     "person members typo{;+10;person members staff|}", "person members staff;person key " PERSON}};

/* In every ninth seed. */
static const struct feature passed = {
    "shoal model set {chat|chat|night} --pass chat --timeout 10",
    {("shoal model set $M --pass {chat|chat|auto} " WAIT), "client $T $M $R {500 same|15000 long}"}};

/* In those seeds too: calls in all dialects, and recordings of which a few take longer than their tenant's TTFT target. */
static const struct feature studio = {
    "shoal tenant add studio;shoal budget set --tenant studio --tokens-total 900M;key studio;shoal tenant set studio --ttft {2s|2s|1m};"
    "shoal model add /models/d.gguf --name talk --replicas {1|2} --pass chat --engine-arg=--tool-call-parser={hermes|kimi_k3} "
    "--engine-arg=--stream-interval={1|3|5|8};shoal price set talk --input 5 --cached 1 --output 9;client studio talk $R 1000 tools;"
    "shoal model add /models/d.gguf --name ears --replicas 1 --pass transcription --engine vllm --stall-s 12 --memory-mib 64;"
    "client studio ears $R 2000 audio",
    {"client studio talk $R {0|300|2000} tools", "ail $N stuck;+{5|60};heal", "shoal model restart {talk|ears} --yes --detach"}};

/* Values of the settings that have none by their type. NULL: they are for adapters, or need what is not simulated. */
static const struct {
    const char *flag, *values;
} special[] = {
    {"replicas", "{1|2|3|0..1|0..3|1..4}"}, {"pool-tokens", "{2048|4096|6144}"}, {"context", "{1024|2048}"},
    {"roles", "prefill={0|1},decode=0"}, {"alias", "any"}, {"route-by-quality", "any"}, {"golden", "/models/golden.jsonl"},
    {"tool-calls", "{auto|none|hermes}"}, {"reasoning", "{auto|none|think}"}, {"gpu-memory", "{0|1GiB|3GiB}"},
    {"start-limit", "{20s|1h}"}, {"chat-template", "{deepseek-v3.2|}"}, {"retires", "{2031-03-01|}"}, {"tenants", NULL},
    {"keep-warm", NULL}, {"kv-transfer", NULL}, {"kv-offload", NULL}, {"kv-host-memory", NULL}, {"schedule", NULL},
    {"tenant", NULL}, {"from", NULL}, {"base", NULL}, {"engine", NULL}, {"engine-arg", NULL}, {"url", NULL}, {"served-name", NULL},
    {"memory-mib", NULL}, {"shared-cache", NULL}, {"layout", NULL}, {"draft", NULL}, {"engine-env", NULL}, {"pass", NULL},
    {"own", NULL}, {"max-output", NULL},
};
/* clang-format on */

struct generator {
    struct rng rng;
    struct script script;
    uint64_t now_s;
    const char *names['Z' + 1];
    ARRAY(const char *) rows; /* the steps of its features */
};

/* False: it has no flag that the simulator can use. */
static bool write_setting(const struct setting *setting, char *out, size_t size)
{
    static const char *const by_syntax[] = {[SETTING_NAME] = "{$O|}",
                                            [SETTING_LABEL] = "{region=eu|region=us|}",
                                            [SETTING_LABEL_KEY] = "{region|}",
                                            [SETTING_ABILITY] = "{load|}",
                                            [SETTING_SHARE] = "{10%|50%}",
                                            [SETTING_SHARE_OR_NONE] = "{0%|10%|50%}",
                                            [SETTING_SHARES] = "{50%|10%,50%|}",
                                            [SETTING_DECIMAL] = "{0.1|2}",
                                            [SETTING_REQUEST_FIELDS] = ""};
    if (setting->flag == NULL) {
        return false;
    }
    for (size_t i = 0; i < COUNT_OF(special); i++) {
        if (strcmp(special[i].flag, setting->flag) == 0) {
            return special[i].values != NULL && snprintf(out, size, "--%s=%s", setting->flag, special[i].values) > 0;
        }
    }
    if (setting->words != NULL) {
        snprintf(out, size, "--%s={%s}", setting->flag, setting->words);
    } else if (setting->type == SETTING_NUMBER) {
        snprintf(out, size, "--%s={%" PRIu64 "|%" PRIu64 "}%s", setting->flag,
                 MIN_OF(setting->least + 3, setting->most), MIN_OF(setting->least + 30, setting->most),
                 setting->flag_unit_us != 0       ? "s"
                 : value_is_in_mib(setting->name) ? "MiB"
                                                  : "");
    } else {
        CHECK(setting->syntax < COUNT_OF(by_syntax) &&
              by_syntax[setting->syntax] != NULL); /* it needs a row in `special` */
        snprintf(out, size, "--%s=%s", setting->flag, by_syntax[setting->syntax]);
    }
    return true;
}

/* By rendezvous hashing, so that a new setting replaces only its share of the draws. */
static void draw_setting(uint64_t seed, char *out, size_t size)
{
    uint64_t highest = 0;
    for (size_t i = 0; i < settings_count; i++) {
        const uint64_t rank = hash_xx64(settings[i].name, strlen(settings[i].name), seed);
        highest = rank >= highest && write_setting(&settings[i], out, size) ? rank : highest;
    }
}

static void expand(struct generator *generator, struct bytes row, struct buf *out)
{
    for (const char *at = (const char *)row.data, *end = at + row.length; at < end; at++) {
        if (*at == '$') {
            expand(generator, bytes_of_text(generator->names[(int)*++at]), out);
        } else if (*at == '{') {
            struct bytes chosen = {0};
            for (uint64_t seen = 1; *at != '}'; seen++) {
                const size_t length = strcspn(++at, "|}");
                chosen = rng_below(&generator->rng, seen) == 0 ? bytes_of(at, length) : chosen;
                at += length;
            }
            expand(generator, chosen, out);
        } else {
            buf_append_u8(out, (uint8_t)*at);
        }
    }
}

static void add_row(struct generator *generator, const char *row)
{
    static const char *const models[] = {"chat", "night", "rare"},
                             *const tenants[] = {"shop", "bank", "clinic", "shop"},
                             *const nodes[] = {"n1", "n2", "n3", "n4"};
    static char setting[512];
    struct rng *rng = &generator->rng;
    const uint64_t model = rng_below(rng, 4) % 3, tenant = rng_below(rng, COUNT_OF(tenants));
    generator->names['M'] = models[model];
    generator->names['O'] = models[(model + 1 + rng_below(rng, 2)) % 3];
    generator->names['N'] = nodes[rng_below(rng, COUNT_OF(nodes))];
    generator->names['T'] = tenants[tenant];
    generator->names['R'] = tenant % 2 == 0 ? "r1" : "r2";
    generator->names['F'] = rng_below(rng, 2) == 0 ? "1" : "2";
    generator->names['S'] = setting;
    struct rng after; /* so that a new setting changes no other step of a seed */
    rng_init(&after, rng_u64(rng));
    draw_setting(rng_u64(rng), setting, sizeof(setting));
    struct buf text;
    buf_init(&text, LINE_BYTES_MAX);
    expand(generator, bytes_of_text(row), &text);
    *rng = after;
    for (char *rest = (char *)text.data, *step, line[LINE_BYTES_MAX]; (step = strsep(&rest, ";")) != NULL;) {
        if (step[0] == '+') {
            generator->now_s += strtoull(step, NULL, 10);
        } else {
            snprintf(line, sizeof(line), "%" PRIu64 " %s", generator->now_s, step);
            *ARRAY_PUSH(&generator->script.steps) = mem_strdup(line);
        }
    }
    buf_free(&text);
}

static void add_feature(struct generator *generator, const struct feature *feature)
{
    add_row(generator, feature->setup);
    for (size_t n = 0; n < STEPS_MAX && feature->steps[n] != NULL; n++) {
        *ARRAY_PUSH(&generator->rows) = feature->steps[n];
    }
}

/* A server sleeps only with one rank. The oracles know replicas of one GPU. SGLang with several ranks takes no adapters. */
static void add_server(struct generator *generator, uint64_t seed, bool sleeps, bool has_gpus)
{
    const bool is_sglang = sleeps ? seed % 2 == 0 : rng_below(&generator->rng, 2) == 0;
    const bool has_ranks = !sleeps && !has_gpus && rng_below(&generator->rng, 3) == 0;
    char row[LINE_BYTES_MAX];
    snprintf(row, sizeof(row), "foreign %s%s%s", is_sglang ? "sglang" : "vllm", has_ranks ? " --layout dp=2" : "",
             is_sglang && has_ranks ? "" : " --engine-arg=--enable-lora");
    add_row(generator, row);
    *ARRAY_PUSH(&generator->rows) = "lose-rank $N";
}

struct script script_generate(uint64_t seed, uint64_t seconds)
{
    struct generator generator = {0};
    rng_init(&generator.rng, seed);
    const uint64_t percent = 30 + rng_below(&generator.rng, 50);
    const bool has_gpus = seed % 4 == 3, has_servers = seed % 5 == 0, sleeps = seed % 7 == 3, passes = seed % 9 == 8;
    if (has_gpus) {
        add_row(&generator, "gpus");
    }
    if (has_servers || sleeps || passes) {
        add_server(&generator, seed, sleeps, has_gpus);
    }
    add_feature(&generator, &always);
    if (has_servers) {
        add_feature(&generator, &servers); /* before any export, or a revert would lose its key */
    }
    if (passes) {
        add_feature(&generator, &studio);
    }
    if (seed > 2000 && (seed % 17 == 1 || seed % 17 == 12 || seed % 17 == 13)) {
        add_feature(&generator, &provider);
    }
    if (seed % 13 == 9) {
        add_feature(&generator, &people); /* likewise for its issuer */
    }
    for (size_t i = 0; i < COUNT_OF(features); i++) {
        if (rng_below(&generator.rng, 100) < percent && !(has_gpus && strstr(features[i].setup, "lora"))) {
            add_feature(&generator, &features[i]);
        }
    }
    if (has_gpus) {
        add_feature(&generator, &gpus);
    }
    if (sleeps) {
        add_feature(&generator, &warm);
    }
    if (passes) {
        add_feature(&generator, &passed);
    }
    if ((has_servers || sleeps || passes) && seed > 2000 && (seed % 11 == 0 || seed % 11 == 3 || seed % 11 == 6)) {
        add_feature(&generator, &calls);
    }
    if (seed > 2000 && (seed % 20 == 0 || seed % 10 == 7)) {
        add_feature(&generator, &decisions);
    }
    generator.now_s = GAP_S_MAX;
    /* Many steps come close together, and a few long after the last. */
    while ((generator.now_s += rng_below(&generator.rng, 1 + rng_below(&generator.rng, GAP_S_MAX))) < seconds) {
        add_row(&generator, generator.rows.items[rng_below(&generator.rng, generator.rows.count)]);
    }
    ARRAY_FREE(&generator.rows);
    return generator.script;
}
