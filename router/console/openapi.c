/* router/console/openapi.c: see openapi.h. */
#include "router/console/openapi.h"

#include "base/check.h"
#include "base/json/json.h"
#include "proto/settings.h"

struct openapi openapi_begin(struct buf *out, const char *title, const char *version)
{
    struct openapi api = {.json = json_writer_of(out, JSON_COMPACT)};
    json_begin_object(&api.json, NULL);
    json_add_text(&api.json, "openapi", "3.1.0");
    json_begin_object(&api.json, "info");
    json_add_text(&api.json, "title", title);
    json_add_text(&api.json, "version", version);
    json_end(&api.json);
    json_begin_object(&api.json, "paths");
    return api;
}

static void add_reference(struct json_writer *json, const char *key, const char *kind, struct bytes name)
{
    json_begin_object(json, key);
    json_add_printf(json, "$ref", "#/components/%s/%.*s", kind, (int)name.length, (const char *)name.data);
    json_end(json);
}

/* Without a description, it is a request's. */
static void add_body(struct json_writer *json, const char *key, const char *description, const char *schema)
{
    json_begin_object(json, key);
    if (description != NULL) {
        json_add_text(json, "description", description);
    } else {
        json_add_bool(json, "required", true);
    }
    if (schema != NULL) {
        const bool is_json = strchr(schema, '/') == NULL;
        json_begin_object(json, "content");
        json_begin_object(json, is_json ? "application/json" : schema);
        add_reference(json, "schema", "schemas",
                      bytes_of_text(is_json               ? schema
                                    : description != NULL ? "Text"
                                                          : "Form"));
        json_end(json);
        json_end(json);
    }
    json_end(json);
}

void openapi_add(struct openapi *api, const struct openapi_operation *operation, const char *who)
{
    struct json_writer *json = &api->json;
    char method[8] = "";
    if (strcmp(api->path, operation->path) != 0) {
        if (api->path[0] != '\0') {
            json_end(json);
        }
        json_begin_object(json, bytes_to_text(api->path, sizeof(api->path), bytes_of_text(operation->path)));
    }
    for (size_t i = 0; operation->method[i] != '\0'; i++) {
        method[i] = (char)(operation->method[i] | 0x20);
    }
    json_begin_object(json, method);
    if (operation->id != NULL) {
        json_add_text(json, "operationId", operation->id);
    }
    json_add_text(json, "summary", operation->summary);
    json_add_printf(json, "description", "For: %s.", who != NULL ? who : "anybody");
    buf_append_text(json_add_raw(json, "security"), who != NULL ? "[{\"bearer\":[]}]" : "[]");
    json_begin_array(json, "parameters");
    for (const char *at = strchr(operation->path, '{'); at != NULL; at = strchr(at + 1, '{')) {
        add_reference(json, NULL, "parameters", bytes_of(at + 1, strcspn(at + 1, "}")));
    }
    for (size_t i = 0; operation->parameters != NULL && setting_word_at(operation->parameters, i).length > 0; i++) {
        add_reference(json, NULL, "parameters", setting_word_at(operation->parameters, i));
    }
    json_end(json);
    if (operation->takes != NULL) {
        add_body(json, "requestBody", NULL, operation->takes);
    }
    json_begin_object(json, "responses");
    add_body(json, operation->gives != NULL ? "200" : "204", "Done", operation->gives);
    if (operation->gives != NULL && strcmp(method, "put") == 0) {
        add_body(json, "201", "Created", operation->gives);
    }
    add_body(json, "default", "Refused or failed", "Error");
    json_end(json);
    json_end(json);
}

void openapi_end(struct openapi *api, struct bytes components, void (*add_schemas)(struct json_writer *json))
{
    struct json_writer *json = &api->json;
    struct json *root;
    struct bytes name;
    const struct json *schema;
    CHECK(json_parse(components, &root, &(struct error){0}) == STATUS_OK);
    json_end(json);
    json_end(json);
    json_begin_object(json, "components");
    buf_append_text(json_add_raw(json, "securitySchemes"), "{\"bearer\":{\"type\":\"http\",\"scheme\":\"bearer\"}}");
    json_write_value(json_add_raw(json, "parameters"), json_get(root, "parameters"));
    json_begin_object(json, "schemas");
    for (void *at = NULL; json_next(json_get(root, "schemas"), &at, &name, &schema);) {
        json_add_key(json, name);
        json_write_value(json_add_raw(json, NULL), schema);
    }
    if (add_schemas != NULL) {
        add_schemas(json);
    }
    while (json->depth > 0) {
        json_end(json);
    }
    json_free(root);
}
