/** A JSON-serializable description of a simulation: its members, network and scheduled actions. Times are in virtual
 * milliseconds, and members are numbered from 0. PURE. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Params from "../../library/swim/Params.ts"
import * as Latency from "./Latency.ts"

const Nodes = Schema.Array(Schema.Int)

/** Conditions that apply to the whole network. */
export const Network = Schema.Struct({
  latency: Latency.Latency,
  /** The loss rate, from 0 to 1. Lost stream segments are retransmitted with backoff, starting at 200 ms. */
  loss: Schema.Finite,
  /** The fraction of datagrams delivered twice. */
  duplicate: Schema.Finite,
  /** The fraction of datagrams given an extra delay. */
  reorder: Schema.Finite,
  /** The maximum extra delay, in milliseconds. */
  reorderBy: Schema.Finite,
  /** Drops datagrams that are in flight for longer than this many milliseconds. 0 means no limit. */
  ttl: Schema.Finite,
  /** Each member's outbound bandwidth, in bytes per second. 0 means no limit. */
  bandwidth: Schema.Finite,
  /** Drops datagrams larger than this many bytes, including headers. 0 means no limit. */
  mtu: Schema.Int,
  /** How many datagrams a paused or busy member can buffer. */
  buffer: Schema.Int
})
export type Network = typeof Network.Type

/** A fault-free local network. */
export const calm: Network = {
  latency: Latency.lan,
  loss: 0,
  duplicate: 0,
  reorder: 0,
  reorderBy: 10,
  ttl: 0,
  bandwidth: 0,
  mtu: 0,
  buffer: 4096
}

const at = { at: Schema.Finite }

/** An action scheduled `at` milliseconds into the run. */
export const Action = Schema.Union([
  /** Start new members and join through `seeds`. */
  Schema.TaggedStruct("Start", { ...at, nodes: Nodes, seeds: Nodes }),
  /** Kill the process without notifying peers. */
  Schema.TaggedStruct("Crash", { ...at, nodes: Nodes }),
  /** Start a new process with the same name and address. */
  Schema.TaggedStruct("Restart", { ...at, nodes: Nodes, seeds: Nodes }),
  Schema.TaggedStruct("Leave", { ...at, nodes: Nodes }),
  /** Join again after a leave. */
  Schema.TaggedStruct("Rejoin", { ...at, nodes: Nodes, seeds: Nodes }),
  /** Suspend the process, including its timers. */
  Schema.TaggedStruct("Pause", { ...at, nodes: Nodes }),
  Schema.TaggedStruct("Resume", { ...at, nodes: Nodes }),
  /** Spend `perPacket` milliseconds processing each datagram. */
  Schema.TaggedStruct("Slow", { ...at, nodes: Nodes, perPacket: Schema.Finite }),
  /** Block traffic between groups. Unlisted members form one additional group. */
  Schema.TaggedStruct("Partition", { ...at, groups: Schema.Array(Nodes) }),
  /** Block traffic in one direction. */
  Schema.TaggedStruct("Cut", { ...at, from: Nodes, to: Nodes }),
  /** Cut these members off from all others. */
  Schema.TaggedStruct("Isolate", { ...at, nodes: Nodes }),
  /** Restore full connectivity. */
  Schema.TaggedStruct("Heal", { ...at }),
  /** Add outbound (`egress`) and inbound (`ingress`) packet loss to these members. */
  Schema.TaggedStruct("Lossy", { ...at, nodes: Nodes, egress: Schema.Finite, ingress: Schema.Finite }),
  /** Set the network-wide loss rate. */
  Schema.TaggedStruct("Loss", { ...at, loss: Schema.Finite }),
  Schema.TaggedStruct("Broadcast", { ...at, node: Schema.Int, bytes: Schema.Int, count: Schema.Int }),
  Schema.TaggedStruct("SetMeta", { ...at, node: Schema.Int, bytes: Schema.Int }),
  /** `Jump` advances the monotonic clock, as if the machine had been suspended. `Skew` shifts the wall clock, taking
   * effect when the member next starts. */
  Schema.TaggedStruct("Jump", { ...at, nodes: Nodes, by: Schema.Finite }),
  Schema.TaggedStruct("Skew", { ...at, nodes: Nodes, by: Schema.Finite }),
  /** Set the clock's speed, where 1 is accurate. */
  Schema.TaggedStruct("Drift", { ...at, nodes: Nodes, rate: Schema.Finite })
])
export type Action = typeof Action.Type

/** The name of a `Params` preset. */
export const Profile = Schema.Literals(["lan", "wan", "local"])
export type Profile = typeof Profile.Type

/** The protocol variant. `shoal` enables all of Shoal's extensions, `lifeguard` enables only Lifeguard, and `swim` is
 * plain SWIM with suspicion. */
export const Settings = Schema.Literals(["shoal", "lifeguard", "swim"])
export type Settings = typeof Settings.Type

/** A simulation plan, as read by `shoal simulate --plan FILE`. Validate one with `problem`. */
export const Plan = Schema.Struct({
  /** The name of the scenario, for reports. */
  name: Schema.String,
  seed: Schema.Int,
  /** The initial cluster size. These members already know each other. */
  nodes: Schema.Int,
  profile: Profile,
  settings: Settings,
  /** Overrides for the profile's protocol settings. */
  params: Schema.Record(Schema.String, Schema.Union([Schema.Finite, Schema.Boolean])),
  network: Network,
  actions: Schema.Array(Action),
  /** The length of the run, in milliseconds. */
  duration: Schema.Finite,
  /** Ends the run early once every change has reached all members. */
  untilKnown: Schema.Boolean,
  /** Requires all views to converge after `duration` (M4). */
  converges: Schema.Boolean,
  /** Checks the delivery contract for broadcasts (M8). Lost broadcasts are detected only if `converges` is set. */
  delivers: Schema.optionalKey(Schema.Boolean),
  /** Members that the plan deliberately makes faulty. Declaring them dead does not count as a false positive. */
  anomalous: Nodes
})
export type Plan = typeof Plan.Type

/** Disables Shoal's extensions to match memberlist's behavior. */
const lifeguard: Partial<Params.Params> = {
  eagerDelay: 0,
  askFirst: false,
  corrections: false,
  confirmProbes: false,
  drainThenJudge: false,
  tellAll: false,
  tunedGossip: false,
  readFirst: false,
  settleInterval: 0,
  relaysUnderLoss: 3,
  // Never compensate for process pauses.
  lateness: 1e12
}

const plain: Record<Settings, Partial<Params.Params>> = {
  shoal: {},
  lifeguard,
  swim: { ...lifeguard, awareness: false, nacks: false, buddy: false, suspicionBeta: 1 }
}

const profiles: Record<Profile, Params.Params> = { lan: Params.lan, wan: Params.wan, local: Params.local }

/** Resolves a plan's protocol settings, or fails with a message that names the invalid setting. */
export const params = (self: Plan): Result.Result<Params.Params, string> => {
  const base = { ...profiles[self.profile], ...plain[self.settings] }
  if (base.relaysUnderLoss < base.relays) return Result.fail("relaysUnderLoss must be greater than or equal to relays")
  for (const [field, value] of Object.entries(self.params)) {
    const known = Object.entries(base).find(([name]) => name === field)
    if (known === undefined) return Result.fail(`params.${field}: no such setting`)
    if (typeof known[1] !== typeof value) return Result.fail(`params.${field} must be a ${typeof known[1]}`)
  }
  const merged: Params.Params = { ...base, ...self.params }
  const valid = Params.validate(merged)
  return Result.isFailure(valid)
    ? Result.fail(`params.${valid.failure.field} must be ${valid.failure.rule}`)
    : Result.succeed(merged)
}

/** The total number of members in a plan, including those that start later. */
export const size = (self: Plan): number => {
  let most = self.nodes
  for (const action of self.actions) if (action._tag === "Start") most = Math.max(most, 1 + Math.max(...action.nodes))
  return most
}

const isShare = (value: number): boolean => value >= 0 && value <= 1

const named = (action: Action): ReadonlyArray<number> => {
  switch (action._tag) {
    case "Partition":
      return action.groups.flat()
    case "Cut":
      return [...action.from, ...action.to]
    case "Broadcast":
    case "SetMeta":
      return [action.node]
    case "Heal":
    case "Loss":
      return []
    case "Start":
    case "Restart":
    case "Rejoin":
      return [...action.nodes, ...action.seeds]
    default:
      return action.nodes
  }
}

/** Validates a plan. Returns a message naming the first invalid field, if any. */
export const problem = (self: Plan): string | undefined => {
  if (!(self.nodes >= 0)) return "nodes must be at least 0"
  if (!(self.duration > 0)) return "duration must be greater than 0"
  const bad = Latency.problem(self.network.latency)
  if (bad !== undefined) return `network.latency ${bad}`
  for (const share of ["loss", "duplicate", "reorder"] as const) {
    if (!isShare(self.network[share])) return `network.${share} must be between 0 and 1`
  }
  for (const field of ["reorderBy", "ttl", "bandwidth", "mtu"] as const) {
    if (!(self.network[field] >= 0)) return `network.${field} must be at least 0`
  }
  if (!(self.network.buffer >= 1)) return "network.buffer must be at least 1"
  const most = size(self)
  for (const [index, action] of self.actions.entries()) {
    if (!(action.at >= 0)) return `actions.${index}.at must be at least 0`
    const stranger = named(action).find((node) => !(node >= 0 && node < most))
    if (stranger !== undefined) return `actions.${index} refers to member ${stranger}, which does not exist`
    if (action._tag === "Loss" && !isShare(action.loss)) return `actions.${index}.loss must be between 0 and 1`
    if (action._tag === "Lossy" && !(isShare(action.egress) && isShare(action.ingress))) {
      return `actions.${index}.egress and actions.${index}.ingress must be between 0 and 1`
    }
  }
  const settings = params(self)
  return Result.isFailure(settings) ? settings.failure : undefined
}
