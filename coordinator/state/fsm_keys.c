/* coordinator/state/fsm_keys.c: the hashes of each key, by the key's id. The table of keys is sorted by hash; a command about
 * thousands of keys must not look at all of them for each. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/state/fsm_rules.h"

/* Of the table key_ids. */
struct entry {
    char name[FSM_NAME_MAX + 1]; /* id and hash */
    struct fsm_key *key;
};

static void name_entry(const struct fsm_key *key, char name[FSM_NAME_MAX + 1])
{
    snprintf(name, FSM_NAME_MAX + 1, "%s %.64s", key->id, key->name);
}

void fsm_key_enter(struct fsm *fsm, struct fsm_key *key)
{
    char name[FSM_NAME_MAX + 1];
    name_entry(key, name);
    struct entry *entry = fsm_table_put(&fsm->key_ids, name, sizeof(*entry));
    entry->key = key;
}

void fsm_key_leave(struct fsm *fsm, const struct fsm_key *key)
{
    char name[FSM_NAME_MAX + 1];
    name_entry(key, name);
    fsm_table_remove(&fsm->key_ids, name);
    fsm->key_models -= key->models_count;
    mem_free(key->models);
    fsm_table_remove(&fsm->keys, key->name);
}

struct fsm_key *fsm_key_at(const struct fsm *fsm, const char *id, size_t position)
{
    char name[FSM_NAME_MAX + 1];
    const size_t length = strlen(id);
    if (length != FSM_KEY_ID_MAX) {
        return NULL;
    }
    snprintf(name, sizeof(name), "%s ", id);
    const size_t at = fsm_table_bound(&fsm->key_ids, name) + position;
    const struct entry *entry = at < fsm->key_ids.count ? fsm->key_ids.items[at] : NULL;
    return entry != NULL && strncmp(entry->name, name, length + 1) == 0 ? entry->key : NULL;
}

bool fsm_key_take_models(struct fsm *fsm, struct fsm_key *key, const struct proto_name *names, size_t count)
{
    bool differs = key->models_count != count;
    struct fsm_key_model *models = count > 0 ? mem_new_array(struct fsm_key_model, count) : NULL;
    for (size_t i = 0; i < count; i++) {
        FSM_SET(models[i].name, names[i].name);
        differs = differs || strcmp(models[i].name, key->models[i].name) != 0;
    }
    mem_free(key->models);
    fsm->key_models += count - key->models_count;
    key->models = models;
    key->models_count = count;
    return differs;
}

void fsm_keys_free(struct fsm *fsm)
{
    for (size_t i = 0; i < fsm->keys.count; i++) {
        mem_free(FSM_AT(fsm->keys, fsm_key, i)->models);
    }
    fsm_table_free(&fsm->keys);
    fsm_table_free(&fsm->key_ids);
}
