// The last changes of the desired state.

const COMMANDS = {
  cmd_budget_put: "budget set", cmd_budget_remove: "budget removed", cmd_grace_put: "grace amount", cmd_alert_put: "budget alerts",
  cmd_limit_put: "rate limits", cmd_key_rotate: "rotated", cmd_key_tier: "tier", cmd_key_scope: "scope", cmd_tenant_target: "settings",
  cmd_node_price: "price", cmd_node_labels: "labels", cmd_node_copies: "copies", cmd_node_power: "power",
};

function changesList(changes) {
  if (!changes.length) return empty("Nothing has been changed yet.");
  return items(changes.map((change, i) => item([
    change.things?.map((thing) => h("", `${capital(thing.action)} ${thing.kind} `, h("b", thing.name),
      h("span.soft", (thing.detail ?? COMMANDS[change.command]) && ` · ${thing.detail ?? COMMANDS[change.command]}`))),
    change.more > 0 && h("", change.things ? `and ${count(change.more)} more` : `Changed ${plural(change.more, "object")}`),
    h("small", { title: change.wall_s && `${utc(change.wall_s)} UTC` }, joined(`#${change.index}`, change.who ?? "the cluster", change.wall_s && ago(change.wall_s)))],
  changes[i + 1] && command(`shoal revert ${changes[i + 1].index}`))));
}

const changesPage = (fleet) => card(["Recent changes", h("small", "A command undoes all changes from there, except the API's.")],
  command("shoal history"), changesList(fleet.changes));
