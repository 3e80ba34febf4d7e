// What has happened to models, replicas and nodes.

const EVENTS_MAX = 500; // CONSOLE_EVENTS_MAX

const useEvents = (name, only) => use("ui/events", { name, only }, { every: 2 * POLL_MS });
const subjectOf = (event) => event.replica ?? event.model ?? names(event.nodes)[0] ?? "cluster";

const EVENT_COLUMNS = [
  ["About", (event) => (event.replica ? replicaLink : event.model ? modelLink : event.kind === "quorum" ? String : nodeLink)(subjectOf(event)), subjectOf],
  ["Event", (event) => pill(event.kind, event.is_warning ? "bad" : ["started", "up"].includes(event.kind) ? "good" : "plain"), (event) => event.kind],
  ["Node", (event) => event.model && spaced(names(event.nodes).map(nodeLink))],
  ["~Reason", (event) => event.reason],
  ["#When", (event) => when(event.wall_s), (event) => event.sequence]];

function eventsCard(about) {
  const { data, error } = useEvents(about);
  return card("Recent events", more("All events", link("events", { about })),
    data?.length ? grid(EVENT_COLUMNS, data.slice(-6).reverse()) : empty(error || (data ? "Nothing has happened yet." : "Loading…")));
}

function eventsPage() {
  const { about, only } = route(), { data, error } = useEvents(about, only === "warnings" && 1);
  return [banner(error),
    listCard("Events", EVENT_COLUMNS, { rows: data?.toReversed(), tools: [chip("about"), choice("only", ["", "All"], ["warnings", "Warnings"])],
      hint: "Filter by name, event or reason", text: (event) => [subjectOf(event), event.kind, event.reason, names(event.nodes)],
      note: data?.length === EVENTS_MAX && `These are the last ${EVENTS_MAX}. The page of a model, replica or node has its older ones.` }),
    commands(`shoal events${about ? ` ${word(about)}` : ""} -f`)];
}
