/* coordinator/shell: one coordinator process: joins the replicated log, the state machine and the control loop to the
 * bus. It translates frames to events, steps the cores and sends what they answer; it decides nothing.
 *
 * One thread (the loop's), plus the WAL's writer inside the replicated log. Who may ask what is told by the CURVE key:
 * raft messages come from coordinators only, heartbeats from nodes, view_ask from routers, status and proposals from
 * operators. */
#ifndef SHOAL_COORDINATOR_SHELL_SHELL_H
#define SHOAL_COORDINATOR_SHELL_SHELL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/metrics/metrics.h"
#include "coordinator/accounting/alerts.h"
#include "coordinator/accounting/limits.h"
#include "coordinator/accounting/purses.h"
#include "coordinator/accounting/recount.h"
#include "coordinator/accounting/segments.h"
#include "coordinator/consensus/disk.h"
#include "coordinator/consensus/replog.h"
#include "coordinator/control/control.h"
#include "coordinator/control/members/peers.h"
#include "coordinator/control/members/roster.h"
#include "coordinator/control/members/voters.h"
#include "coordinator/control/upkeep.h"
#include "coordinator/givers.h"
#include "coordinator/shell/backup.h"
#include "coordinator/shell/hasher.h"
#include "coordinator/shell/healing.h"
#include "coordinator/shell/usage_files.h"
#include "coordinator/state/fsm.h"
#include "net/bus/bus.h"
#include "net/bus/identity.h"
#include "net/http/scrape.h"
#include "net/loop.h"
#include "net/service.h"
#include "proto/directory.h"
#include "proto/levels.h"

/* Outcomes wait from apply to the end of that turn of the loop: more of them than proposals may be under way. */
enum {
    SHELL_OUTCOMES = 4096,
    SHELL_PENDING_MAX = 1024,
    SHELL_SWITCHES_MAX = 16, /* runs of the power program at once */
    SHELL_DRY_RUNS_MAX = 8,
    SHELL_ARENA_BYTES = 64 << 20,
    SHELL_STATE_BYTES_MAX = FSM_SNAPSHOT_BYTES_MAX,
    SHELL_LEDGER_BYTES = 16
};

struct shell_options {
    const char *identity;
    const char *members;
    const char *state;
    const char *listen;  /* host:port; NULL: the members file's endpoint */
    const char *metrics; /* host:port; NULL: nowhere */
    bool first_start;
    const char *restore, *restore_key; /* makes the log of this backup, and nothing else */
    const char *salvage, *salvage_for; /* makes this backup of the log, and nothing else */
    int64_t election_ms;
    int64_t heartbeat_ms;
    int64_t down_ms;
    int64_t snapshot_entries;
    const char *power_program; /* NULL: no node is switched */
    int64_t power_idle_s, power_timeout_s;
    int log_level;
    struct opts_config config;
    struct service_origin origin;
};

/* What a coordinator said when we had nothing in our log. */
enum shell_word { SHELL_WORD_NONE, SHELL_WORD_NOTHING, SHELL_WORD_LOG };

struct shell_founding {
    bool asks;         /* it takes no part in the log yet */
    bool is_told;      /* in the journal, that this takes long */
    uint8_t claim[16]; /* of our log */
    uint64_t began_us, asked_us, majority_us;
};

struct shell_peer {
    struct shell *shell;
    const struct member *member; /* a coordinator; owned */
    bool votes;
    struct bus_client *messages; /* NULL for ourselves */
    struct bus_client *snapshots;
    enum shell_word word;
    uint64_t heard_us;
    uint64_t report_due_us;
    uint64_t answered_us; /* the last answer to what this coordinator appended as leader */
};

/* An operator's proposal, a router's batch of usage or a command of our own, on its way through the log. */
struct shell_pending {
    struct replog_propose propose;
    struct shell *shell;
    bool used;
    bool own;          /* of the control loop: nobody is answered */
    bool removes_node; /* a cmd_node behind it in the log would bring the node back */
    uint64_t channel;
    uint64_t client, sequence;
    bool is_usage; /* the batch `sequence` of: */
    uint8_t ledger[SHELL_LEDGER_BYTES];
    bool is_purses; /* what routers said of their purses */
    bool is_join;   /* client: the question's number */
    bool is_seat;   /* likewise */
    bool is_silent; /* only an entry of the audit log: nobody is answered */
};

struct shell_outcome {
    uint64_t index;
    struct fsm_outcome outcome;
};

struct shell {
    struct shell_options options;
    struct loop loop;
    struct loop_signals signals;
    struct service service;
    struct loop_timer raft_timer, control_timer;
    struct loop_poll disk_poll;
    struct identity identity;
    struct members members;     /* as the file has them */
    struct directory directory; /* who the coordinators are, by the newest word */
    bool has_leavers;           /* some peers may be none of them any more */
    const struct member *self;
    struct roster roster;
    uint64_t roster_index;                  /* of the state that it is of, as members_index; UINT64_MAX: of none */
    struct member *guests;                  /* [roster.count], in its order */
    uint8_t (*token_keys)[CURVE_KEY_BYTES]; /* whom the bus lets in to join */
    size_t token_keys_count;
    char warning[PEERS_WARNING_BYTES]; /* about members.json, for status */
    struct proto_disk space;           /* of the state folder, as of: */
    uint64_t space_us;
    struct bus *bus;
    struct bus_server *server;
    struct shell_peer *peers[REPLOG_MEMBERS_MAX];
    size_t peers_count;
    struct replog *replog;
    struct shell_founding founding;
    struct fsm fsm;
    struct control control;
    struct givers givers;
    struct purses purses;
    struct recount recount;
    struct limits limits;
    uint64_t purses_complained_us;
    struct shell_issuers *issuers; /* NULL: it has never led a cluster that had one */
    struct alerts alerts;
    struct shell_post *post;                            /* of an alert, on its way; NULL: none */
    struct shell_switch *switches[SHELL_SWITCHES_MAX];  /* NULL: free */
    struct shell_dry_run *dry_runs[SHELL_DRY_RUNS_MAX]; /* NULL: free */
    struct hasher hasher;
    struct peers reports; /* in the order of `peers` */
    struct healing healing;
    bool leading;
    uint64_t ticked_us;     /* the control timer's last time */
    uint64_t led_us;        /* the last message of the leader that this coordinator follows */
    size_t control_awaits;  /* proposals under way: its own, and removals of nodes */
    uint64_t quorum_us;     /* when any coordinator last knew of a quorum; 0: not known */
    uint64_t quorum_lost_s; /* for how long there was none before this leader, until that is proposed */
    struct upkeep_clock clock;
    uint64_t unexpired_s;      /* no key had expired by this time; 0: not known */
    struct fsm *restored;      /* the state of its backup, while a router gives its view back; else NULL */
    uint64_t taken_index;      /* of the newest view of the backup's incarnation that was taken back */
    uint64_t outranked_by;     /* the highest incarnation that a member obeys in the place of ours */
    struct shell_reads *reads; /* NULL: nobody has asked yet */
    struct shell_pending pending[SHELL_PENDING_MAX];
    struct shell_outcome outcomes[SHELL_OUTCOMES]; /* ring by index */
    struct segments segments;                      /* of usage */
    struct usage_files usage_files;
    struct backup_source backup;
    struct buf view; /* the encoded VIEW of view_index */
    uint64_t view_index;
    struct metrics *metrics;
    struct metric *sync_seconds;
    struct disk disk;      /* the file system's, with a clock on it */
    struct scrape *scrape; /* NULL: nobody shall ask */
};

MUST_CHECK enum status shell_open(struct shell *shell, const struct shell_options *options, struct error *error);
void shell_run(struct shell *shell);
void shell_close(struct shell *shell);
/* Before anybody is taken for silent: whether this process stood still meanwhile. */
void shell_look_for_sleep(struct shell *shell);

/* Who this process is, by the files that its options name. */
MUST_CHECK enum status shell_identify(struct shell *shell, const struct shell_options *options, struct error *error);

/* coordinators.c: who the coordinators are. The first reads it from our file, or the members file. */
MUST_CHECK enum status shell_read_directory(struct shell *shell, struct error *error);
MUST_CHECK enum status shell_find_self(struct shell *shell, struct error *error); /* and the others */
MUST_CHECK enum status shell_dial_coordinators(struct shell *shell, struct error *error);
void shell_close_coordinators(struct shell *shell);
void shell_follow_coordinators(struct shell *shell); /* the applied state, if it says something new */
void shell_hear_directory(struct shell *shell, const struct proto_directory *told);
bool shell_peer_is_up(struct shell *shell, size_t position);
/* What they are to the log, and, on the leader, what they shall be next. */
void shell_fill_voters(struct shell *shell, struct voters *voters);
void shell_step_voters(struct shell *shell);

/* seat.c: one that has joined asks whether it may make its log. DENIED: it had one. Blocks; before anything else is open. */
MUST_CHECK enum status shell_claim_seat(struct shell *shell, struct error *error);
/* False: it is no such question, or of nobody who may ask. */
bool shell_hear_newcomer(struct shell *shell, const struct bus_peer *peer, struct bytes frame);
void shell_tell_seat(struct shell *shell, uint64_t channel, uint64_t request, enum status status, const char *detail);
/* The claim of our log: drawn and kept when there is none yet. */
MUST_CHECK enum status shell_draw_claim(const struct shell *shell, uint8_t claim[16], struct error *error);
/* propose.c: its outcome goes to the channel by shell_tell_seat. */
MUST_CHECK enum status shell_propose_seat(struct shell *shell, uint64_t channel, uint64_t request,
                                          struct bytes command);

/* replication.c: the replicated log and its peers. */
void shell_configure_log(struct shell *shell, struct replog_config *config);
MUST_CHECK enum status shell_open_replog(struct shell *shell, struct error *error);
MUST_CHECK enum status shell_dial_peer(struct shell *shell, struct shell_peer *peer, struct error *error);
MUST_CHECK enum status shell_send_peer(struct shell *shell, const struct member *to, enum replog_channel channel,
                                       enum proto_opcode opcode, const void *message);
const struct member *shell_coordinator(const struct shell *shell, uint64_t raft_id); /* NULL: unknown */

/* first_start.c: opens the log, and makes it where that is allowed. */
MUST_CHECK enum status shell_start_log(struct shell *shell, struct replog_config *config, struct error *error);

/* founding.c: whoever has nothing in his log asks the others before he takes part. After the log is open. */
MUST_CHECK enum status shell_open_founding(struct shell *shell, struct error *error);
bool shell_asks_first(struct shell *shell); /* with every tick; true: no message of the log comes in or goes out yet */
void shell_hear_word(struct shell_peer *peer, struct bytes frame);
/* False: our own log has something. */
bool shell_answer_blank(struct shell *shell, uint64_t channel, uint64_t request);
/* On the leader: whether that is the claim of the only log that this coordinator ever had, as far as others told. */
bool shell_knows_claim(const struct shell *shell, const char *name, struct bytes claim);
void shell_log_claims(struct shell *shell); /* those that the state lacks */

/* serve.c: the bus server's frames. */
void shell_received(void *context, const struct bus_peer *peer, struct bytes frame);
/* Whoever does not get it asks again. */
void shell_send(struct shell *shell, uint64_t channel, enum proto_opcode opcode, const void *message);
/* Since this coordinator was last in contact with a quorum. */
uint64_t shell_contact_ms(const struct shell *shell, uint64_t now_us);
void shell_answer_not_leader(struct shell *shell, uint64_t channel); /* but who does, as far as is known */

/* inspect.c: events, and operators' questions for members. False: it is another message, or not that role's. */
bool shell_inspect(struct shell *shell, const struct member *from, uint64_t channel, struct proto_message *message);
void shell_keep_channel(struct shell *shell, const struct member *from, uint64_t channel); /* after its report */

/* members.c: who may speak. */
void shell_open_members(struct shell *shell);
void shell_close_members(struct shell *shell);
void shell_follow_members(struct shell *shell); /* the applied state, if it says something new */
/* NULL: nobody. Until the next shell_follow_members. */
const struct member *shell_member(const struct shell *shell, const uint8_t key[CURVE_KEY_BYTES]);
void shell_answer_members(struct shell *shell, uint64_t request, struct buf *out);

/* joins.c: programs that come with a join token. False: nobody with that key may. */
bool shell_hear_token(struct shell *shell, const struct bus_peer *peer, struct bytes frame);
void shell_tell_joined(struct shell *shell, uint64_t channel, uint64_t request, enum status status, const char *detail);
/* A member wants another key. */
void shell_take_rotation(struct shell *shell, const struct member *from, uint64_t channel,
                         const struct proto_join *join);
/* propose.c: its outcome goes to the channel by shell_tell_joined. */
MUST_CHECK enum status shell_propose_join(struct shell *shell, uint64_t channel, uint64_t request,
                                          struct bytes command);

/* reads.c: an operator's question. True: it waits for what was committed before it came, and is received again then. */
bool shell_delay_read(struct shell *shell, const struct bus_peer *from, struct bytes question);
void shell_close_reads(struct shell *shell);

/* propose.c: sends a command of the leader's own through the log. UNSUPPORTED: it is above the log's format level. */
MUST_CHECK enum status shell_propose_own(struct shell *shell, struct bytes command);
MUST_CHECK enum status shell_propose_because(struct shell *shell, struct bytes command,
                                             const char *why); /* for its event */
/* An operator's: its outcome goes to the channel, now or later. NOT_LEADER: nothing happened, say who leads. */
MUST_CHECK enum status shell_take_proposal(struct shell *shell, const char *who, uint64_t channel,
                                           const struct proto_propose *propose);

/* Records what an operator does beside the log, once for each client and sequence. False: not now, so it must not be done. */
MUST_CHECK bool shell_audit(struct shell *shell, const char *who, const struct proto_message *deed, uint64_t client,
                            uint64_t sequence, const struct fsm_outcome *outcome);

/* A router's batch, as the command that `frame` holds; the router is told what the log has when it is through. */
MUST_CHECK enum status shell_propose_usage(struct shell *shell, uint64_t channel, const struct proto_cmd_usage *command,
                                           struct bytes frame);

/* dry_runs.c: what operators' commands would do; for the leader. */
void shell_take_dry_run(struct shell *shell, uint64_t channel, const struct proto_dry_run_ask *ask);
void shell_step_dry_runs(struct shell *shell);
void shell_close_dry_runs(struct shell *shell);

/* usage.c: what tenants used; for the leader. */
void shell_take_usage(struct shell *shell, const struct member *from, uint64_t channel,
                      const struct proto_usage_report *report);
void shell_tell_taken(struct shell *shell, uint64_t channel, struct bytes ledger);
void shell_answer_usage(struct shell *shell, uint64_t channel, const struct proto_usage_ask *ask);

/* What routers said of their purses; shell_purses_done follows. */
MUST_CHECK enum status shell_propose_purses(struct shell *shell, struct bytes command);

/* purses.c: budgets; for the leader. */
void shell_take_purses(struct shell *shell, const struct member *from, uint64_t channel,
                       const struct proto_purse_ask *ask);
void shell_step_purses(struct shell *shell); /* every few milliseconds */
void shell_purses_done(struct shell *shell, enum status status, const char *detail);
void shell_answer_budgets(struct shell *shell, const struct member *from, uint64_t channel,
                          const struct proto_budgets_ask *ask);
/* Whether an operator may release what the command names: not while its router is heard. */
MUST_CHECK enum status shell_check_release(struct shell *shell, struct bytes command, struct error *error);

/* alerts.c: tells who should know how much of a budget is used up; for the leader. */
void shell_step_alerts(struct shell *shell);
void shell_close_alerts(struct shell *shell);

/* issuers.c: fetches signing keys; for the leader. The faults last until the next call. */
void shell_step_issuers(struct shell *shell);
void shell_hear_signing_key(struct shell *shell, bool is_lacking);
struct proto_issuer_fault *shell_issuer_faults(struct shell *shell, size_t *count);
void shell_close_issuers(struct shell *shell);

/* power.c: runs --power-program; for the leader. */
void shell_step_power(struct shell *shell);
void shell_close_power(struct shell *shell); /* kills what still runs */

/* limits.c: what tenants may use in a minute; for the leader. */
void shell_lead_limits(struct shell *shell, uint64_t term); /* or not any more */
void shell_take_limits(struct shell *shell, const struct member *from, uint64_t channel,
                       const struct proto_limit_ask *ask);

/* metrics.c: the page for --metrics. The first makes the registry, and is for the log's start. */
void shell_time_syncs(struct shell *shell, struct replog_config *config);
void shell_open_metrics(struct shell *shell);

/* What must not go on ends the process here; it is started again. */
void shell_fatal(void *context, enum status status, const char *why) __attribute__((noreturn));

/* reports.c: what coordinators tell each other beside the log. */
void shell_send_reports(struct shell *shell);
void shell_check_clock(struct shell *shell);      /* a leader whose clock is off hands on */
uint64_t shell_time_s(struct shell *shell);       /* control/members/cluster_time.h */
bool shell_lacks_time(const struct shell *shell); /* for a moment: until a majority has told its clock */
void shell_take_report(struct shell *shell, const struct member *from, struct bytes frame);

/* restore.c: makes this coordinator's log and usage files of a backup; the shell is zeroed, and closed by the process's end. */
MUST_CHECK enum status shell_restore(struct shell *shell, const struct shell_options *options, struct error *error);

/* salvage.c: the other way round: a backup of what this coordinator's folder has. The shell is as for shell_restore. */
MUST_CHECK enum status shell_salvage(struct shell *shell, const struct shell_options *options, struct error *error);

/* Its state came from a backup, and the log has not named it anew yet: nothing may be said of it. */
static inline bool shell_is_nameless(const struct shell *shell)
{
    return shell->fsm.coordinators_count == 0 && shell->fsm.incarnation != 0;
}

/* Whether members may be told of the state, or change it. */
static inline bool shell_is_open(const struct shell *shell)
{
    return !shell_is_nameless(shell) && shell->fsm.level >= PROTO_LEVEL_FLOOR;
}

/* control_loop.c: one step from the applied state; nothing on followers and while it awaits proposals. */
void shell_control_step(struct shell *shell);
/* restore.c: coordinator/take_back.h. True: the router must give its view back first, and has been told so. */
bool shell_withholds_view(struct shell *shell, uint64_t channel, const struct proto_view_ask *ask);
void shell_take_back(struct shell *shell, const struct member *from, uint64_t channel,
                     const struct proto_view_back *back);
void shell_forget_restored(struct shell *shell);
/* Which incarnation a router or an agent obeys. */
void shell_hear_incarnation(struct shell *shell, uint64_t incarnation);

#endif
