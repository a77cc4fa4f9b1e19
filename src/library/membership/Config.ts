/** Membership options and their validation. `swim/Params` checks the constraints between protocol parameters. */
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Member from "../swim/Member.ts"
import * as Params from "../swim/Params.ts"
import type * as Codec from "../wire/Codec.ts"
import { binary } from "../wire/Codec.ts"
import * as Saved from "../wire/Saved.ts"
import * as Discovery from "./Discovery.ts"
import type * as Identity from "./Identity.ts"

export type { Saved } from "../wire/Saved.ts"

/** A setting is invalid. `field` names it and `problem` explains why. Nothing was started or changed. Fix the
 * setting and retry. */
export class InvalidConfig extends Schema.TaggedError<InvalidConfig>()("InvalidConfig", {
  field: Schema.String,
  problem: Schema.String
}) {
  override get message(): string {
    return `membership setting "${this.field}": ${this.problem}`
  }
}

/** How messages are encoded on the wire. Must be the same on every member of a cluster. Default: `Codec.binary`. */
export const WireCodec: Context.Reference<Codec.Codec> = Context.Reference<Codec.Codec>("shoal/membership/WireCodec", {
  defaultValue: () => binary
})

/** Overrides the wire codec, for example with `Codec.json` for debugging. */
export const layerCodec = (codec: Codec.Codec): Layer.Layer<never> => Layer.succeed(WireCodec, codec)

/** Options for `Membership.layer`. Use the same values on all members, except for options marked "per node". */
export interface Options {
  /** This member's name, which must be unique in the cluster and 1 to 128 bytes long. Per node. */
  readonly name: string
  /** A typed identity with a rule for resolving name conflicts, created with `Identity.define`. Default: none. Per
   * node. */
  readonly identity?: Identity.Local | undefined
  /** An integer from 1 to 2^48 - 1 that distinguishes this run of the member from earlier runs. Default: random. Per
   * node. */
  readonly bootId?: Member.BootId | undefined
  /** The cluster name, 1 to 64 bytes. Members with a different label are rejected. Default: "shoal". */
  readonly label?: string | undefined
  /** The "host:port" to listen on for both UDP and TCP. Port 0 selects a free port. Per node. */
  readonly bind: string
  /** The "host:port" that peers use to reach this member. The host must be an IP address. Required if `bind` is
   * 0.0.0.0 or [::]. Default: the bound address. Per node. */
  readonly advertise?: string | undefined
  /** The "host:port" addresses of the seeds to join through. Unreachable seeds are retried indefinitely. Host names
   * are allowed. Only the first 64 addresses are used. Default: none. Per node. */
  readonly join?: ReadonlyArray<string> | undefined
  /** Up to 512 bytes of metadata, visible to all members. Default: empty. Per node. */
  readonly metadata?: Uint8Array | undefined
  /** A member list from `Membership.saved`. Members that had failed or left are restored with that status. The other
   * members are used as seeds until `rejoinFor` elapses. Default: none. Per node. */
  readonly restore?: Uint8Array | undefined
  /** Selects the defaults: "lan" for a data center, "wan" for the internet, or "local" for a single machine.
   * Default: "lan". */
  readonly profile?: Profile | undefined
  /** How often a member probes one of its peers. Default: lan 1 s, wan 5 s, local 1 s. */
  readonly probeInterval?: Duration.Input | undefined
  /** How long to wait for the response to a direct ping before probing through other members. Default: lan 500 ms,
   * wan 3 s, local 200 ms. */
  readonly probeTimeout?: Duration.Input | undefined
  /** The time between gossip rounds. Default: lan 200 ms, wan 500 ms, local 100 ms. */
  readonly gossipInterval?: Duration.Input | undefined
  /** How many members to gossip to in each round. Default: lan 3, wan 4, local 3. */
  readonly gossipFanout?: number | undefined
  /** Scales how long a suspect has to prove that it is alive. The minimum timeout is this value × log10(members) ×
   * `probeInterval`. Must be at least 2. Default: lan 4, wan 6, local 3. */
  readonly suspicionMultiplier?: number | undefined
  /** How long members wait before they replace a silent master or gossip leader, if they cannot reach most of the
   * cluster. Set it above the outages that should not cause a second one. At most 1 hour. Default: no extra wait. */
  readonly minorityTimeout?: Duration.Input | undefined
  /** The time between full state exchanges. Default: lan 30 s, wan 60 s, local 15 s. */
  readonly pushPullInterval?: Duration.Input | undefined
  /** How long to remember members that failed or left. Default: 24 h. */
  readonly tombstoneRetention?: Duration.Input | undefined
  /** How long to keep trying to reach failed members, capped by `tombstoneRetention`. Default: 24 h. */
  readonly rejoinFor?: Duration.Input | undefined
  /** How long `leave` waits for acknowledgments, and for progress while it flushes broadcasts. Default: lan 2 s, wan 5 s. */
  readonly leaveTimeout?: Duration.Input | undefined
  /** The timeout for a state exchange. Default: lan 10 s, wan 30 s. */
  readonly streamTimeout?: Duration.Input | undefined
  /** The maximum datagram size in bytes, excluding IP and UDP headers. Default: 1400. */
  readonly datagramBudget?: number | undefined
  /** The maximum number of concurrent state exchanges in each direction. Default: 64. Per node. */
  readonly maxStreams?: number | undefined
  /** Low-level protocol parameters, which take precedence over the other options. */
  readonly params?: Partial<Params.Params> | undefined
  /** How many inputs can be queued for the protocol. When it is full, datagrams are dropped and streams are paused.
   * Default: 1024. Per node. */
  readonly mailbox?: number | undefined
  /** How many changes to buffer for each reader of `changes`. A reader that falls further behind receives a new
   * snapshot. Default: 1024. Per node. */
  readonly changesBuffer?: number | undefined
  /** The maximum size of a state exchange in each direction, in uncompressed bytes. Default: 32 MiB. Per node. */
  readonly maxStreamBytes?: number | undefined
  /** Whether to use compression with peers that support it. Default: true. Per node. */
  readonly compression?: boolean | undefined
  /** The timeout for opening a stream. Default: 1 s (wan 3 s). Per node. */
  readonly dialTimeout?: Duration.Input | undefined
}

/** A set of defaults for a data center, the internet or a single machine. */
export type Profile = "lan" | "wan" | "local"

/** Validated options, with addresses parsed, durations in milliseconds and defaults applied. */
export interface Config {
  readonly name: Member.MemberId
  /** If undefined, a random boot ID is generated when the layer is built. */
  readonly bootId: Member.BootId | undefined
  readonly label: string
  readonly bind: Member.Address
  readonly advertise: Member.Address | undefined
  readonly seeds: ReadonlyArray<Member.Address>
  readonly metadata: Uint8Array
  readonly restore: Saved.Saved | undefined
  readonly params: Params.Params
  readonly mailbox: number
  readonly changesBuffer: number
  readonly maxStreamBytes: number
  readonly dialTimeoutMs: number
  readonly minorityTimeoutMs?: number | undefined
  readonly identity?: Identity.Local | undefined
  readonly compression?: boolean | undefined
}

const presets: Record<Profile, Params.Params> = { lan: Params.lan, wan: Params.wan, local: Params.local }

/** Duration options that map to a protocol parameter of the same name. */
const durations = [
  "probeInterval",
  "probeTimeout",
  "gossipInterval",
  "pushPullInterval",
  "tombstoneRetention",
  "rejoinFor",
  "leaveTimeout",
  "streamTimeout"
] as const

const maxMailbox = 1 << 20
const defaultLabel = "shoal"
const maxLabelBytes = 64
const utf8 = new TextEncoder()

/** Validates the options and applies defaults. Fails on the first invalid field. */
export const resolve = (options: Options): Result.Result<Config, InvalidConfig> => {
  const invalid = (field: string, problem: string) => Result.fail(new InvalidConfig({ field, problem }))
  const preset = presets[options.profile ?? "lan"]
  if (preset === undefined) return invalid("profile", `must be lan, wan or local, not "${options.profile}"`)
  const nameBytes = utf8.encode(options.name).length
  if (nameBytes === 0 || nameBytes > Member.maxIdBytes) {
    return invalid("name", `must be 1 to ${Member.maxIdBytes} bytes, not ${nameBytes}`)
  }
  // Names appear in logs, URLs and files.
  if (/[\p{Cc}\p{Zl}\p{Zp}]/u.test(options.name)) return invalid("name", "must not contain control characters")
  const label = options.label ?? defaultLabel
  const labelBytes = utf8.encode(label).length
  if (labelBytes === 0 || labelBytes > maxLabelBytes) {
    return invalid("label", `must be 1 to ${maxLabelBytes} bytes, not ${labelBytes}`)
  }
  const bind = Discovery.parseAddress(options.bind, { anyPort: true })
  if (Result.isFailure(bind)) return invalid("bind", bind.failure.message)
  const advertise = options.advertise === undefined
    ? undefined
    : Discovery.parseAddress(options.advertise, { anyPort: true })
  if (advertise !== undefined && Result.isFailure(advertise)) return invalid("advertise", advertise.failure.message)
  const unreachable = checkAdvertised(options, (advertise ?? bind).success.host)
  if (unreachable !== undefined) return invalid("advertise", unreachable)
  const seeds = Discovery.parseSeeds(options.join ?? [])
  if (Result.isFailure(seeds)) return invalid("join", seeds.failure.message)
  const metadata = resolveMetadata(options)
  if (Result.isFailure(metadata)) return Result.fail(metadata.failure)
  const restore = options.restore === undefined ? undefined : Saved.decode(options.restore)
  if (restore !== undefined && Result.isFailure(restore)) return invalid("restore", restore.failure)
  const params = resolveParams(options, preset)
  if (Result.isFailure(params)) return Result.fail(params.failure)
  const dialTimeoutMs = millis(options.dialTimeout ?? (options.profile === "wan" ? 3000 : 1000))
  if (dialTimeoutMs === undefined || dialTimeoutMs <= 0) return invalid("dialTimeout", "must be a positive duration")
  const minorityTimeoutMs = millis(options.minorityTimeout ?? 0) ?? -1
  if (minorityTimeoutMs < 0 || minorityTimeoutMs > 3_600_000 || Number.isNaN(options.minorityTimeout)) {
    return invalid("minorityTimeout", `must be a duration of at most one hour, such as "30 seconds"`)
  }
  const mailbox = options.mailbox ?? 1024
  const changesBuffer = options.changesBuffer ?? 1024
  const maxStreamBytes = options.maxStreamBytes ?? 32 * 1024 * 1024
  if (!isCount(mailbox, 16, maxMailbox)) return invalid("mailbox", "must be an integer from 16 to 1048576")
  if (!isCount(changesBuffer, 1, maxMailbox)) return invalid("changesBuffer", "must be an integer from 1 to 1048576")
  if (!isCount(maxStreamBytes, 65_536, 2 ** 31)) return invalid("maxStreamBytes", "must be between 64 KiB and 2 GiB")
  if (options.bootId !== undefined && !isCount(options.bootId, 1, Member.maxBootId)) {
    return invalid("bootId", "must be an integer from 1 to 2^48 - 1")
  }
  return Result.succeed({
    name: Member.id(options.name),
    bootId: options.bootId,
    label,
    bind: bind.success,
    advertise: advertise?.success,
    seeds: seeds.success,
    metadata: metadata.success,
    identity: options.identity,
    compression: options.compression,
    restore: restore?.success,
    params: params.success,
    mailbox,
    changesBuffer,
    maxStreamBytes,
    dialTimeoutMs,
    minorityTimeoutMs
  })
}

/** Returns why other members could not use the host that this one would advertise. */
const checkAdvertised = ({ advertise, bind }: Options, host: string): string | undefined => {
  if (advertise === undefined) {
    return unspecified.has(host) ? `is required when bind is ${bind}, which other members cannot reach` : undefined
  }
  if (unspecified.has(host)) return `must be an address that other members can reach, not ${advertise}`
  return Discovery.isIp(host) ? undefined : `must be an IP address, not the host name "${host}"`
}

const resolveMetadata = (
  { identity, metadata = new Uint8Array(0) }: Options
): Result.Result<Uint8Array, InvalidConfig> => {
  const field = identity === undefined ? "metadata" : "identity"
  const attach = identity?.attach
  if (attach !== undefined && Result.isFailure(attach)) {
    return Result.fail(new InvalidConfig({ field, problem: attach.failure }))
  }
  const bytes = attach?.success(metadata) ?? metadata
  if (bytes.length <= Member.maxMeta) return Result.succeed(bytes)
  const unit = identity === undefined ? "bytes" : "bytes including tags and metadata"
  return Result.fail(
    new InvalidConfig({ field, problem: `must be at most ${Member.maxMeta} ${unit}, not ${bytes.length}` })
  )
}

/** The options that can be changed at runtime. */
export type Changeable = Partial<
  Pick<
    Options,
    | "profile"
    | "probeInterval"
    | "probeTimeout"
    | "gossipInterval"
    | "gossipFanout"
    | "suspicionMultiplier"
    | "pushPullInterval"
    | "rejoinFor"
    | "leaveTimeout"
    | "datagramBudget"
    | "params"
  >
>

/** Applies runtime changes to the current parameters. Omitted options keep their values. */
export const change = (current: Params.Params, options: Changeable): Result.Result<Params.Params, InvalidConfig> => {
  const preset = options.profile === undefined ? current : presets[options.profile]
  if (preset === undefined) {
    return Result.fail(new InvalidConfig({ field: "profile", problem: `must be lan, wan or local` }))
  }
  const kept = Object.fromEntries(Params.fixed.map((field) => [field, current[field]]))
  return Result.flatMap(resolveParams(options, { ...preset, ...kept }), (params) => {
    const field = Params.fixed.find((field) => params[field] !== current[field])
    return field === undefined
      ? Result.succeed(params)
      : Result.fail(
        new InvalidConfig({
          field,
          problem: "cannot change while the member is running; restart the member with the new value"
        })
      )
  })
}

const resolveParams = (
  options: Partial<Options>,
  preset: Params.Params
): Result.Result<Params.Params, InvalidConfig> => {
  const changed: { -readonly [K in keyof Params.Params]?: Params.Params[K] } = {}
  for (const field of durations) {
    const input = options[field]
    if (input === undefined) continue
    const value = millis(input)
    if (value === undefined) return Result.fail(new InvalidConfig({ field, problem: "must be a finite duration" }))
    changed[field] = value
  }
  if (options.gossipFanout !== undefined) changed.gossipFanout = options.gossipFanout
  if (options.suspicionMultiplier !== undefined) changed.suspicionAlpha = options.suspicionMultiplier
  if (options.datagramBudget !== undefined) changed.datagramBudget = options.datagramBudget
  if (options.maxStreams !== undefined) changed.maxStreams = options.maxStreams
  return Result.mapError(
    Params.validate({ ...preset, ...changed, ...options.params }),
    ({ field, rule }) =>
      new InvalidConfig({
        field: field === "suspicionAlpha" ? "suspicionMultiplier" : field,
        problem: `must be ${rule}`
      })
  )
}

const unspecified = new Set(["0.0.0.0", "::", "0:0:0:0:0:0:0:0"])

const isCount = (value: number, min: number, max: number): boolean =>
  Number.isSafeInteger(value) && value >= min && value <= max

const millis = (input: Duration.Input): number | undefined => {
  const duration = Option.getOrUndefined(Duration.fromInput(input))
  if (duration === undefined) return undefined
  const value = Duration.toMillis(duration)
  return Number.isFinite(value) ? value : undefined
}
