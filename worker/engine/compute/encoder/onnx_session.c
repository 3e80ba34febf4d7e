/* onnx_session: see onnx_session.h. */
#include "worker/engine/compute/encoder/onnx_session.h"

#include <dlfcn.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/format.h"
#include "base/mem.h"

enum { API_VERSION = 14 /* that of release 1.14, which later ones still offer */ };
enum { LOG_WARNINGS = 2, ARENA_ALLOCATOR = 1, DEFAULT_MEMORY = 0 };

/* The library's objects are opaque, so each is a void pointer here. A failure is one too; NULL means success. */
typedef void *failure;

/* Position in the table, our name, result, parameters. Pairs are for inputs and outputs, or CUDA and TensorRT. */
#define FUNCTIONS(X)                                                                                                   \
    X(2, failure_text, const char *, (failure))                                                                        \
    X(93, failure_free, void, (failure))                                                                               \
    X(3, env_new, failure, (int, const char *, void **))                                                               \
    X(6, env_no_telemetry, failure, (void *))                                                                          \
    X(92, env_free, void, (void *))                                                                                    \
    X(10, options_new, failure, (void **))                                                                             \
    X(17, options_no_memory_plans, failure, (void *))                                                                  \
    X(24, options_threads, failure, (void *, int))                                                                     \
    X(130, options_set, failure, (void *, const char *, const char *))                                                 \
    X(100, options_free, void, (void *))                                                                               \
    X(7, session_new, failure, (void *, const char *, void *, void **))                                                \
    X(9, session_run, failure,                                                                                         \
      (void *, void *, const char *const *, void *const *, size_t, const char *const *, size_t, void **))              \
    X(95, session_free, void, (void *))                                                                                \
    X(78, allocator, failure, (void **))                                                                               \
    X(76, allocator_free, failure, (void *, void *))                                                                   \
    X(55, type_shape, failure, (void *, void **))                                                                      \
    X(98, type_free, void, (void *))                                                                                   \
    X(60, shape_type, failure, (void *, int *))                                                                        \
    X(61, shape_rank, failure, (void *, size_t *))                                                                     \
    X(62, shape_sizes, failure, (void *, int64_t *, size_t))                                                           \
    X(99, shape_free, void, (void *))                                                                                  \
    X(69, memory_new, failure, (int, int, void **))                                                                    \
    X(94, memory_free, void, (void *))                                                                                 \
    X(49, value_wrap, failure, (void *, void *, size_t, const int64_t *, size_t, int, void **))                        \
    X(51, value_data, failure, (void *, void **))                                                                      \
    X(65, value_shape, failure, (void *, void **))                                                                     \
    X(96, value_free, void, (void *))
#define PAIRS(X)                                                                                                       \
    X(30, 31, port_count, failure, (void *, size_t *))                                                                 \
    X(33, 34, port_type, failure, (void *, size_t, void **))                                                           \
    X(36, 37, port_name, failure, (void *, size_t, void *, char **))                                                   \
    X(205, 171, provider_new, failure, (void **))                                                                      \
    X(206, 172, provider_set, failure, (void *, const char *const *, const char *const *, size_t))                     \
    X(204, 170, provider_add, failure, (void *, void *))                                                               \
    X(208, 174, provider_free, void, (void *))

enum side { INPUTS, OUTPUTS };

struct api {
/* NOLINTBEGIN(bugprone-macro-parentheses): they are declarations */
#define MEMBER(position, name, result, parameters)           result(*name) parameters;
#define MEMBER_PAIR(first, second, name, result, parameters) result(*name[2]) parameters;
    /* NOLINTEND(bugprone-macro-parentheses) */
    FUNCTIONS(MEMBER)
    PAIRS(MEMBER_PAIR)
};

/* What the library's one exported function returns. */
struct entry {
    void *const *(*table)(uint32_t version);
    const char *(*version)(void);
};

struct onnx_session {
    struct api api;
    const char *version;
    void *env, *memory, *session;
    void *result;                 /* of the last run */
    struct onnx_tensor *ports[2]; /* by enum side */
    size_t ports_count[2];
};

void onnx_session_prepare(void)
{
    CHECK(setenv("ORT_DISABLE_TELEMETRY", "1", 1) == 0); /* the API's switch comes after the first event */
}

/* True if the call succeeded. Otherwise the error has the library's words, on one line. */
static bool ok(const struct onnx_session *session, failure failed, struct error *error)
{
    if (failed == NULL)
        return true;
    static const char *const preambles[] = {".onnx failed:", " FAIL : ", ".so with error: "}; /* end long paths */
    const char *text = session->api.failure_text(failed);
    for (size_t i = 0; i < COUNT_OF(preambles); i++) {
        const char *found = strstr(text, preambles[i]);
        text = found != NULL ? found + strlen(preambles[i]) : text;
    }
    char line[280];
    (void)format_into(line, sizeof line, "%s", text + strspn(text, " "));
    for (char *at = line; *at != '\0'; at++)
        *at = (char)((unsigned char)*at < ' ' ? ' ' : *at);
    line[bytes_trim_end(bytes_of_text(line), " .").length] = '\0';
    (void)error_set(error, STATUS_UNSUPPORTED, "%s", line);
    session->api.failure_free(failed);
    return false;
}

/* The library is never closed: its threads and its providers outlive a session. */
static enum status load(struct onnx_session *session, const char *path, struct error *error)
{
    const struct entry *(*find_entry)(void);
    void *library = dlopen(path, RTLD_NOW | RTLD_LOCAL);
    void *symbol = library != NULL ? dlsym(library, "OrtGetApiBase") : NULL;
    if (symbol == NULL)
        return error_set(error, STATUS_NOT_FOUND,
                         "can't load ONNX Runtime (%.280s); run `pip install onnxruntime`, and name its "
                         "libonnxruntime.so with --engine-path onnx=FILE",
                         dlerror());
    memcpy((void *)&find_entry, (const void *)&symbol, sizeof find_entry);
    session->version = find_entry()->version();
    void *const *table = find_entry()->table(API_VERSION);
    if (table == NULL)
        return error_set(error, STATUS_UNSUPPORTED, "ONNX Runtime %.32s is too old; install 1.%d or later",
                         session->version, API_VERSION);
#define TAKE(position, name, result, parameters)                                                                       \
    memcpy((void *)&session->api.name, (const void *)&table[position], sizeof(void *));
#define TAKE_PAIR(first, second, name, result, parameters) TAKE(first, name[0], , ) TAKE(second, name[1], , )
    FUNCTIONS(TAKE)
    PAIRS(TAKE_PAIR)
    return STATUS_OK;
}

static bool add_provider(const struct onnx_session *session, void *options, enum onnx_provider provider, unsigned gpu,
                         struct error *error)
{
    const struct api *api = &session->api;
    const size_t which = provider == ONNX_TENSORRT;
    char number[16];
    (void)snprintf(number, sizeof number, "%u", gpu);
    const char *const key = "device_id", *const value = number;
    void *its = NULL;
    const bool added = ok(session, api->provider_new[which](&its), error) &&
                       ok(session, api->provider_set[which](its, &key, &value, 1), error) &&
                       ok(session, api->provider_add[which](options, its), error);
    if (its != NULL)
        api->provider_free[which](its);
    if (!added)
        error_prefix(error,
                     "ONNX Runtime %.16s can't use %s; install onnxruntime-gpu and NVIDIA's libraries for it, or pass "
                     "--engine-arg=--provider=%s",
                     session->version, which ? "TensorRT" : "CUDA", which ? "cuda" : "cpu");
    return added;
}

/* Memory plans are kept for each shape of the inputs, and batches of texts have any. Threads stop spinning when a run
 * ends. CUDA takes the operators that TensorRT lacks. */
static bool set_options(const struct onnx_session *session, const struct onnx_session_config *config, void *options,
                        struct error *error)
{
    const struct api *api = &session->api;
    return ok(session, api->options_no_memory_plans(options), error) &&
           ok(session, api->options_threads(options, (int)config->threads), error) &&
           ok(session, api->options_set(options, "session.force_spinning_stop", "1"), error) &&
           (config->provider != ONNX_TENSORRT || add_provider(session, options, ONNX_TENSORRT, config->gpu, error)) &&
           (config->provider == ONNX_CPU || add_provider(session, options, ONNX_CUDA, config->gpu, error));
}

static bool open_graph(struct onnx_session *session, const struct onnx_session_config *config, struct error *error)
{
    const struct api *api = &session->api;
    void *options = NULL;
    bool opened = ok(session, api->env_new(LOG_WARNINGS, "shoal", &session->env), error) &&
                  ok(session, api->env_no_telemetry(session->env), error) &&
                  ok(session, api->memory_new(ARENA_ALLOCATOR, DEFAULT_MEMORY, &session->memory), error) &&
                  ok(session, api->options_new(&options), error) && set_options(session, config, options, error);
    if (opened && !ok(session, api->session_new(session->env, config->graph, options, &session->session), error)) {
        error_prefix(error, "ONNX Runtime %.16s can't load the graph; try a later release, or export it again",
                     session->version);
        opened = false;
    }
    if (options != NULL)
        api->options_free(options);
    return opened;
}

static bool read_shape(const struct onnx_session *session, void *shape, struct onnx_tensor *out, struct error *error)
{
    const struct api *api = &session->api;
    return ok(session, api->shape_type(shape, &out->type), error) &&
           ok(session, api->shape_rank(shape, &out->rank), error) &&
           ok(session, api->shape_sizes(shape, out->sizes, MIN_OF(out->rank, (size_t)ONNX_RANK_MAX)), error);
}

static bool read_port(const struct onnx_session *session, enum side side, size_t index, struct error *error)
{
    const struct api *api = &session->api;
    struct onnx_tensor *port = &session->ports[side][index];
    void *allocator, *type = NULL, *shape = NULL;
    char *name;
    if (!ok(session, api->allocator(&allocator), error) ||
        !ok(session, api->port_name[side](session->session, index, allocator, &name), error))
        return false;
    (void)format_into(port->name, sizeof port->name, "%s", name);
    const bool is_read = ok(session, api->allocator_free(allocator, name), error) &&
                         ok(session, api->port_type[side](session->session, index, &type), error) &&
                         ok(session, api->type_shape(type, &shape), error) &&
                         (shape == NULL || read_shape(session, shape, port, error));
    if (type != NULL)
        api->type_free(type);
    return is_read;
}

static bool read_ports(struct onnx_session *session, enum side side, struct error *error)
{
    bool is_read = ok(session, session->api.port_count[side](session->session, &session->ports_count[side]), error);
    session->ports[side] = mem_new_array(struct onnx_tensor, session->ports_count[side]);
    for (size_t i = 0; is_read && i < session->ports_count[side]; i++)
        is_read = read_port(session, side, i, error);
    return is_read;
}

enum status onnx_session_open(const struct onnx_session_config *config, struct onnx_session **out, struct error *error)
{
    struct onnx_session *session = mem_new(struct onnx_session);
    enum status status = load(session, config->library, error);
    if (status == STATUS_OK && !(open_graph(session, config, error) && read_ports(session, INPUTS, error) &&
                                 read_ports(session, OUTPUTS, error)))
        status = STATUS_UNSUPPORTED;
    if (status != STATUS_OK) {
        onnx_session_close(session);
        return status;
    }
    *out = session;
    return STATUS_OK;
}

void onnx_session_close(struct onnx_session *session)
{
    if (session == NULL)
        return;
    if (session->result != NULL)
        session->api.value_free(session->result);
    if (session->session != NULL)
        session->api.session_free(session->session);
    if (session->memory != NULL)
        session->api.memory_free(session->memory);
    if (session->env != NULL)
        session->api.env_free(session->env);
    mem_free(session->ports[INPUTS]);
    mem_free(session->ports[OUTPUTS]);
    mem_free(session);
}

const char *onnx_session_version(const struct onnx_session *session)
{
    return session->version;
}

const struct onnx_tensor *onnx_session_inputs(const struct onnx_session *session, size_t *count)
{
    *count = session->ports_count[INPUTS];
    return session->ports[INPUTS];
}

const struct onnx_tensor *onnx_session_outputs(const struct onnx_session *session, size_t *count)
{
    *count = session->ports_count[OUTPUTS];
    return session->ports[OUTPUTS];
}

static bool wrap(const struct onnx_session *session, const struct onnx_tensor *input, void **out, struct error *error)
{
    size_t bytes = input->type == ONNX_I64 ? sizeof(int64_t) : sizeof(int32_t);
    for (size_t axis = 0; axis < input->rank; axis++)
        bytes *= (size_t)input->sizes[axis];
    return ok(session,
              session->api.value_wrap(session->memory, input->data, bytes, input->sizes, input->rank, input->type, out),
              error);
}

enum status onnx_session_run(struct onnx_session *session, const struct onnx_tensor *inputs, size_t count,
                             struct onnx_tensor *output, struct error *error)
{
    const struct api *api = &session->api;
    const char *names[ONNX_INPUTS_MAX] = {0}, *const wanted = output->name;
    void *values[ONNX_INPUTS_MAX] = {0}, *shape = NULL;
    CHECK(count <= ONNX_INPUTS_MAX);
    if (session->result != NULL)
        api->value_free(session->result);
    session->result = NULL;
    bool ran = true;
    for (size_t i = 0; i < count && ran; i++) {
        names[i] = inputs[i].name;
        ran = wrap(session, &inputs[i], &values[i], error);
    }
    ran = ran &&
          ok(session, api->session_run(session->session, NULL, names, values, count, &wanted, 1, &session->result),
             error) &&
          ok(session, api->value_shape(session->result, &shape), error) && read_shape(session, shape, output, error) &&
          ok(session, api->value_data(session->result, &output->data), error);
    if (shape != NULL)
        api->shape_free(shape);
    for (size_t i = 0; i < count && values[i] != NULL; i++)
        api->value_free(values[i]);
    return ran ? STATUS_OK : STATUS_UNSUPPORTED;
}
