/** What requests below `/system` carry and what they are answered, as schemas. PURE.
 *
 * Boundary: the node's handlers are typed by them, `AdminApi` makes the contract of them. Programs depend on every field: later
 * releases only add some. */
import * as Schema from "effect/Schema"
import * as AssetIndex from "../functions/AssetIndex.ts"
import * as Manifest from "../functions/Manifest.ts"
import * as RolloutState from "../rollout/RolloutState.ts"
import * as Event from "../telemetry/logs/Event.ts"
import * as Line from "../telemetry/logs/Line.ts"

// Taken from the module as a whole, they would keep all of it in a bundle.
const [Array, Boolean, Finite, NullOr] = [Schema.Array, Schema.Boolean, Schema.Finite, Schema.NullOr]
const [Record, String, Struct, optionalKey] = [Schema.Record, Schema.String, Schema.Struct, Schema.optionalKey]

/** One member of the cluster, as the answering node sees it. */
export const Member = Struct({
  id: String,
  /** gossip address, `host:port` */
  address: String,
  status: Schema.Literals(["alive", "suspect", "dead", "left"]),
  role: NullOr(Schema.Literals(["master", "replica", "worker"])),
  incarnation: Finite,
  /** milliseconds since the epoch */
  startedAt: Finite,
  release: NullOr(String),
  /** null for a member that takes part in membership only */
  metadata: NullOr(Struct({
    http: String,
    rpc: String,
    data: String,
    /** whether it may become master */
    eligible: Boolean,
    tags: Record(String, String)
  }))
})
export type Member = typeof Member.Type

/** Who became master, and why. */
export const Reign = Struct({
  epoch: Finite,
  master: String,
  /** when the answering node learned of it, milliseconds since the epoch */
  at: Finite,
  /** the master before; null when there was none, or the node did not know it */
  former: NullOr(String),
  /** `first`: the answering node founded the cluster. `joined`: the node found it there. `handover`: the former one handed over, as one does
   * that leaves. `failed`, `left`, `restarted`: the former one did. `met`: two parts of the cluster met, each with a master. */
  cause: Schema.Literals(["first", "joined", "handover", "failed", "left", "restarted", "met"])
})
export type Reign = typeof Reign.Type

/** How well the retained versions are replicated. */
export const Replication = Struct({
  /** the copies that each version should have */
  target: Finite,
  /** versions with at least one copy, but fewer than `target` */
  underReplicated: Finite,
  /** versions whose code no reachable node has */
  unavailable: Finite,
  /** up to three affected versions, as `NAME@VERSION` */
  examples: Array(String),
  /** nodes older than 0.3.0, which do not report their copies */
  unverified: Array(String),
  /** obstacles to repair, as `NODE: cause` */
  problems: Array(String)
})
export type Replication = typeof Replication.Type

/** A version that has a share of the calls of its function, in percent. */
const Share = Struct({ version: String, share: Finite, isPaused: Boolean })

/** The cluster as the answering node sees it. */
export const Status = Struct({
  self: String,
  /** null before the first one; `master` is null while its holder is gone */
  reign: NullOr(Struct({ epoch: Finite, master: NullOr(String) })),
  role: Schema.Literals(["master", "replica", "worker"]),
  replicas: Array(String),
  members: Struct({ alive: Finite, suspect: Finite, dead: Finite, left: Finite }),
  /** deployed functions */
  functions: Finite,
  /** function versions that are warm, counted once for each node */
  routes: Finite,
  /** absent until the node has counted the copies for the first time */
  replication: optionalKey(Replication),
  /** functions that are released in steps, the first hundred; null while there are none */
  rollout: NullOr(Schema.Record(String, Share)),
  /** the node takes part in releases of Shoal itself, see `/system/release` */
  releases: optionalKey(Boolean),
  /** the last reigns that the node knows of, the current one first */
  reigns: optionalKey(Array(Reign))
})
export type Status = typeof Status.Type

/** Calls that came to living nodes since these started. */
export const Calls = Struct({
  total: Finite,
  /** those that an error of the platform ended, or that the function answered with a status from 500 on */
  errors: Finite,
  /** within how many milliseconds half of the calls, and 99 of 100, were answered; null before the first */
  p50Ms: NullOr(Finite),
  p99Ms: NullOr(Finite)
})
export type Calls = typeof Calls.Type

/** A function as a listing shows it. Some fields have the names of OpenFaaS. */
export const Listed = Struct({
  name: String,
  image: String,
  namespace: String,
  /** what is served without an alias */
  version: NullOr(String),
  aliases: Record(String, NullOr(String)),
  replicas: Finite,
  availableReplicas: Finite,
  /** nodes with a running instance */
  warm: Array(String),
  /** bytes of the bundle */
  size: Finite,
  limits: Manifest.Limits,
  /** ISO 8601 */
  createdAt: String,
  calls: optionalKey(Calls),
  /** while the function is released in steps */
  rollout: optionalKey(Share)
})
export type Listed = typeof Listed.Type

/** A function with all its versions, and where its aliases have pointed. */
export const Described = Struct({
  ...Listed.fields,
  versions: Array(Struct({
    version: String,
    bundle: String,
    size: Finite,
    createdAt: String,
    limits: Manifest.Limits,
    /** names of the variables */
    env: Array(String),
    warm: Array(String)
  })),
  history: Record(String, Array(Struct({ version: NullOr(String), at: String, epoch: Finite, master: String }))),
  /** the version that a rollback returns to; null without one */
  previous: optionalKey(NullOr(String))
})
export type Described = typeof Described.Type

const Counts = Struct({ calls: Finite, errors: Finite })
const Numbers = Struct({ former: Counts, next: Counts })

/** What happens in steps, to a function or to Shoal itself. Shares are percent of the calls, times ISO 8601. */
const Stepwise = Struct({
  /** versions */
  from: String,
  to: String,
  phase: RolloutState.RolloutState.fields.phase,
  paused: NullOr(Schema.Literals(RolloutState.pauses)),
  /** what the new version has now */
  share: Finite,
  shares: Array(Finite),
  holdMs: Finite,
  calls: Finite,
  startedAt: String,
  /** since when it has this share */
  since: String,
  deadline: String,
  /** of this share */
  numbers: Numbers,
  /** how it was decided */
  verdict: NullOr(Struct({
    outcome: RolloutState.Verdict.fields.outcome,
    reason: RolloutState.Verdict.fields.reason,
    at: String,
    numbers: Numbers
  }))
})
export type Stepwise = typeof Stepwise.Type

/** A function that is released in steps, or was last. */
export const Rollout = Struct({ name: String, ...Stepwise.fields, byHand: Boolean })
export type Rollout = typeof Rollout.Type

/** What a person says of a rollout. `promote` gives the next share, or the one that is named. */
export const RolloutCommand = Struct({
  action: Schema.Literals(["promote", "pause", "resume", "abort"]),
  share: optionalKey(Finite)
})

/** Has the new version begin with a share of the calls. */
export const Steps = Struct({
  /** percent, one after another; then it has all calls */
  shares: Array(Finite),
  /** the least time on each share; a minute by default */
  holdMs: optionalKey(Finite),
  /** the least number of calls that it answers on each share; 100 by default */
  calls: optionalKey(Finite),
  /** each share waits for `promote` */
  byHand: optionalKey(Boolean),
  /** for all of it; an hour by default, a day by hand */
  deadlineMs: optionalKey(Finite)
})
export type Steps = typeof Steps.Type

/** A release of Shoal itself, which the cluster replaces its nodes by. */
export const Upgrade = Struct({
  ...Stepwise.fields,
  /** those that take the place of others */
  nodes: Array(Struct({
    name: String,
    replaces: String,
    version: String,
    /** `asked`: is being started; `ready`: runs calls; `serving`: has the address of the other one */
    state: Schema.Literals(["asked", "ready", "serving", "failed"]),
    /** since when */
    at: String,
    /** why it failed */
    detail: NullOr(String)
  })),
  /** old nodes that leave now */
  leaving: Array(String),
  /** what has happened and why, the oldest first */
  steps: Array(Struct({ at: String, text: String })),
  /** when the last node was replaced */
  settledAt: NullOr(String),
  /** there is no way back any more */
  final: Boolean
})
export type Upgrade = typeof Upgrade.Type

/** What the cluster knows of releases of Shoal itself. */
export const ReleaseStatus = Struct({
  /** the version of the answering node */
  running: String,
  source: NullOr(String),
  policy: String,
  /** the higher version that the source has and that is not being released */
  found: NullOr(String),
  /** why the source cannot be read */
  problem: NullOr(String),
  /** what is not released again until somebody asks for it */
  failed: Array(Struct({ version: String, digest: String, reason: String, at: String })),
  /** the last one, also when it is over */
  release: NullOr(Upgrade)
})
export type ReleaseStatus = typeof ReleaseStatus.Type

/** What a person says of it. `apply` begins with the version that was found. */
export const ReleaseCommand = Struct({
  action: Schema.Literals(["apply", "retry", "finalize", "promote", "pause", "resume", "abort"]),
  version: optionalKey(String.check(Schema.isMaxLength(64)))
})

/** What a client sends to deploy. */
export const Deploy = Struct({
  service: Manifest.FunctionName,
  /** the module, as base64 */
  bundle: Schema.Uint8ArrayFromBase64,
  /** the module is TypeScript; the node removes its types */
  typescript: optionalKey(Boolean),
  env: optionalKey(Manifest.Environment),
  limits: optionalKey(Manifest.PartialLimits),
  alias: optionalKey(Manifest.Alias),
  rollout: optionalKey(Steps)
})

/** A version that is live. */
export const Deployed = Struct({
  name: String,
  version: String,
  /** every living node */
  nodes: Array(String),
  /** the node that has started it, and how long that took, milliseconds */
  started: optionalKey(Struct({ node: String, tookMs: Finite })),
  /** of a deploy in steps; null when the version serves already */
  rollout: optionalKey(NullOr(Rollout)),
  /** Settings that were accepted but have no effect. */
  warnings: optionalKey(Array(String))
})
export type Deployed = typeof Deployed.Type

/** What opens the page of the node, until the node ends. */
export const PageToken = Struct({ token: String })

/** A call that the node makes for somebody who cannot read answers of functions, as its page. */
export const Call = Struct({
  /** with the query: `/function/hello?name=Ada` */
  path: String,
  method: optionalKey(Schema.Literals(["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"])),
  headers: optionalKey(Record(String, String)),
  /** as base64 */
  body: optionalKey(String)
})

/** The version to return to, or the first digits of it; the one before by default. */
export const Rollback = Struct({ version: optionalKey(String.check(Schema.isMaxLength(100))) })
/** The version that serves, with its own files, limits and environment. */
export const RolledBack = Struct({
  name: String,
  version: String,
  /** what served before */
  former: NullOr(String),
  /** nodes that have not confirmed in time that they serve it */
  unconfirmed: Array(String)
})
export type RolledBack = typeof RolledBack.Type

/** Which function to remove. */
export const Remove = Struct({ functionName: String })
/** It is gone, with all its versions. */
export const Removed = Struct({ name: String, removed: Boolean })
export type Removed = typeof Removed.Type

/** An erased version. The `unconfirmed` nodes did not respond in time and erase it when they reconnect. */
export const Erased = Struct({ ...Removed.fields, version: String, unconfirmed: Schema.Array(String) })
export type Erased = typeof Erased.Type

/** Digests of parts of files that belong to a function. */
export const Parts = Struct({ digests: Array(Manifest.Digest).check(Schema.isMaxLength(AssetIndex.maxParts)) })
/** Those that the cluster does not have. */
export const Missing = Struct({ missing: Array(String) })
export type Missing = typeof Missing.Type
/** A part that has arrived. */
export const Received = Struct({ digest: String })
export type Received = typeof Received.Type

/** The member that is to be master. */
export const Handover = Struct({ to: String.check(Schema.isMaxLength(255)) })
/** How the master role has moved; times in milliseconds. */
export const HandedOver = Struct({
  from: NullOr(String),
  to: String,
  epoch: Finite,
  tookMs: Finite,
  /** while no write was made */
  closedMs: Finite
})
export type HandedOver = typeof HandedOver.Type

/** The failed member that will not return. */
export const Forget = Struct({ name: String.check(Schema.isMaxLength(255)) })
/** It counts as left on every member. */
export const Forgotten = Struct({ name: String, forgotten: Boolean })
export type Forgotten = typeof Forgotten.Type

/** What one look at a node has shown. */
export const Finding = Struct({
  /** such as `clock` */
  check: String,
  isWell: Boolean,
  text: String,
  /** what to do; null when nothing is wrong */
  remedy: NullOr(String)
})
export type Finding = typeof Finding.Type
/** All of them. */
export const Checkup = Struct({ node: String, findings: Array(Finding) })
export type Checkup = typeof Checkup.Type

/** The node has begun to leave. */
export const Leaving = Struct({ self: String, leaving: Boolean })
export type Leaving = typeof Leaving.Type

/** A new key, or one that is sealed with an installed one. */
export const InstallKey = Struct({
  key: String.check(Schema.isMaxLength(256)),
  wrappedWith: optionalKey(String)
})
/** A key by its fingerprint. */
export const KeyStep = Struct({ id: String, force: optionalKey(Boolean) })
/** The keys of one node, by their fingerprints, or why it did not answer. */
export const NodeKeys = Struct({
  node: String,
  keys: Array(Struct({ id: String, bits: Finite, primary: Boolean })),
  problem: NullOr(String)
})
export type NodeKeys = typeof NodeKeys.Type
/** What a step has led to on one node. */
export const Outcome = Struct({ node: String, problem: NullOr(String) })
export type Outcome = typeof Outcome.Type

/** Items on one page of a list, at most. */
export const maxPage = 1000

/** Which part of the log; without any the whole. */
export const LogQuery = {
  /** name of a function; without it all functions, and the nodes themselves */
  function: optionalKey(String),
  /** this level and the more severe ones */
  level: optionalKey(Line.Level),
  /** call id */
  call: optionalKey(String),
  /** ISO 8601, or how long ago, such as `10m` */
  since: optionalKey(String),
  /** only the last so many lines */
  tail: optionalKey(Finite),
  /** continue with new lines */
  follow: optionalKey(Boolean)
}
/** A line of the log, lines that were lost, or a node whose lines are missing. */
export const LogEvent = Event.Event
export type LogEvent = typeof LogEvent.Type
