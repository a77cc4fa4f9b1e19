/** Sorts the commands and the long flag lists of the help under headings, with the common ones first. A name that no
 * group mentions is still shown, under a default heading. PURE. */

/** Maps each heading to its space-separated names, in display order. */
type Groups = Readonly<Record<string, string>>

const commands: Groups = {
  "GETTING STARTED": "init dev deploy logs ui",
  APPS: "functions projects update env restart stop start run invoke versions rollout rollback remove jobs schedules "
    + "workflows domains cert secret volume kv sql types",
  SERVERS: "machine status doctor alerts upgrade backup offsite restore service up",
  ACCESS: "login logout context token key",
  MEMBERSHIP: "members agent join leave forget handover tags event query simulate"
}

const functionFlags: Groups = {
  "COMMON FLAGS": "name domain env env-file secret unset reset health memory kv volume dry-run",
  PROJECTS: "prune preview expires rebuild",
  "WHAT A DEPLOY REPLACES": "environment keep replace take-over start-empty save",
  RUNTIME: "runtime type spa start-script external startup-timeout shutdown-grace detach-volume accept-route",
  REQUESTS: "timeout body buffering keep-prefix affinity",
  SCALING: "concurrency instances min-instances single-instance placement idle group group-checks",
  "RELEASE COMMAND AND BACKGROUND PROCESSES": "release release-timeout process scale procfile no-web",
  "SQL MIGRATIONS": "mark-applied run-migrations skip-snapshot",
  "CANARY ROLLOUT": "share hold calls by-hand deadline",
  SCHEDULES: "schedule timezone schedule-path schedule-command missed missed-window overlap",
  JOBS: "job-attempts job-backoff job-concurrency callback-host",
  "WEBSOCKETS AND STREAMS": "max-connections connection-idle connection-drain long-streams",
  "CLUSTER CONNECTION": "server context key key-file"
}

const nodeGroups: Groups = {
  "HTTP AND HTTPS":
    "http public public-tls acme-email acme-directory acme-ca admin-domain trust-proxy app-ports keep-alive "
    + "linger fast-http",
  SECURITY: "key-file key admin-auth isolation grant cgroup",
  "CLUSTER NETWORK": "bind advertise join profile label rpc data datagram-size master-timeout minority-timeout",
  "FUNCTIONS AND JOBS": "warm-restore queue kv-size",
  LOGS: "log-level request-log",
  "MEMBERSHIP AND EVENTS": "tag release members-file on event-handler handler-timeout",
  UPGRADES: "releases release-policy release-key release-shares release-hold release-calls release-deadline "
    + "infrastructure",
  "NODE.JS INSTALLATION": "node-version node-mirror node-archive"
}

const nodeFlags: Groups = { "COMMON FLAGS": "name join bind http data-dir key-file config dry-run", ...nodeGroups }

const machineFlags: Groups = {
  "COMMON FLAGS": "acme-email admin-domain name bind config context dry-run force accept",
  ...nodeGroups
}

const flags: Readonly<Record<string, Groups>> = {
  deploy: functionFlags,
  update: functionFlags,
  up: nodeFlags,
  agent: nodeFlags,
  "service install": nodeFlags,
  "machine add": machineFlags,
  "machine set": machineFlags
}

export type Section<A> = readonly [heading: string, items: ReadonlyArray<A>]

/** An item belongs to the first group that names it. */
const sort = <A extends { readonly name: string }>(
  items: ReadonlyArray<A>,
  groups: Groups,
  fallback: string
): ReadonlyArray<Section<A>> => {
  const left = new Map(items.map((item) => [item.name, item]))
  const take = (name: string): ReadonlyArray<A> => {
    const item = left.get(name)
    left.delete(name)
    return item === undefined ? [] : [item]
  }
  const sections = Object.entries(groups).map(([heading, names]): Section<A> => [
    heading,
    names.split(" ").flatMap(take)
  ])
  return [...sections, [sections.length === 0 ? fallback : `OTHER ${fallback}`, [...left.values()]]]
}

/** Groups the subcommands of `command`, which is empty for the root. */
export const ofCommands = <A extends { readonly name: string }>(
  command: string,
  items: ReadonlyArray<A>
): ReadonlyArray<Section<A>> => sort(items, command === "" ? commands : {}, "COMMANDS")

/** Groups the flags of `command`, such as `machine add`. */
export const ofFlags = <A extends { readonly name: string }>(
  command: string,
  items: ReadonlyArray<A>
): ReadonlyArray<Section<A>> => sort(items, flags[command] ?? {}, "FLAGS")
