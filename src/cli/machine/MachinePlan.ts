/** Decides the settings and the Node.js build of a machine that is being added or changed. PURE. */
import * as Equal from "effect/Equal"
import * as Result from "effect/Result"
import * as Struct from "effect/Struct"
import * as Endpoint from "../../library/settings/Endpoint.ts"
import type { NodeConfig } from "../../platform/config/NodeConfig.ts"
import * as NodeSettings from "../../platform/config/NodeSettings.ts"
import { perMachine } from "../../platform/config/SharedSettings.ts"
import { CommandError, usage, type UsageError } from "../Failure.ts"
import * as ServicePlan from "../service/ServicePlan.ts"
import { root } from "./Scripts.ts"
import { isNewer, type Survey } from "./Survey.ts"

type Values = NodeSettings.File["values"]

export interface Member {
  readonly id: string
  readonly address: string
  readonly status: string
}

/** The user's changes. `unset` holds flag names, each optionally followed by `=` and the start of one value. */
export interface Request extends Partial<Pick<NodeSettings.Input, "flags" | "file">> {
  readonly unset?: ReadonlyArray<string>
}

export interface Input {
  readonly destination: string
  /** The user's flags, variables and configuration file. */
  readonly given: Pick<NodeSettings.Input, "flags" | "env" | "file" | "textOf" | "addressOn"> & Request
  readonly own: Survey
  /** A running member, unless the machine creates the cluster. It may be the machine itself. */
  readonly peer: Survey | undefined
  readonly members: ReadonlyArray<Member>
  /** Whether the user insists that the node belongs to the cluster. */
  readonly isVouchedFor?: boolean
}

export interface Plan {
  readonly values: Values
  readonly config: NodeSettings.UpConfig
  /** The gossip address that other members use. */
  readonly address: string
  /** Whether the node must restart to use the settings. */
  readonly isChanged: boolean
}

const defaults: Values = { public: ":80", "public-tls": ":443" }
const maxSeeds = 8

const isAny = (host: string): boolean => /^(?:0\.0\.0\.0|[0:]*|\*)$/.test(host)
const portOf = (address: Values[string] | undefined): string | undefined => /:\d+$/.exec(String(address))?.[0]

/** Keeps the ports of a member's listeners, but not the addresses that only that member has. */
const shared = (settings: Values): Values => {
  const values = { ...Struct.omit(settings, perMachine) }
  for (const [name, fallback] of [["http", "127.0.0.1"], ["public", ""], ["public-tls", ""]] as const) {
    const [, host, port] = /^\[?(.*?)\]?(:\d+)$/.exec(String(values[name])) ?? []
    if (host !== undefined && !isAny(host) && !Endpoint.isLoopback(host)) values[name] = `${fallback}${port}`
  }
  return values
}

/** Prefers the route to the cluster, and then a private network. Container bridges are local to the machine, and so is
 * a private address that some providers add to the public interface. */
const chooseHost = ({ addresses, source }: Survey): string | undefined => {
  const usable = addresses.filter(({ device }) => !/^(?:lo$|docker|br-|virbr|podman|cni|lx[cd]br)/.test(device))
  const ipv4 = usable.filter(({ address }) => Endpoint.isIPv4(address))
  const isInternal = (device: string) =>
    ipv4.every((each) => each.device !== device || Endpoint.isPrivate(each.address))
  return source ?? (ipv4.find(({ device }) => isInternal(device)) ?? ipv4[0] ?? usable[0])?.address
}

const chooseName = (hostname: string, isTaken: (name: string) => boolean): string => {
  const base = /[A-Za-z0-9][\w-]{0,56}/.exec(hostname)?.[0] ?? "node"
  let name = base
  for (let count = 2; isTaken(name); count++) name = `${base}-${count}`
  return name
}

/** Whether a machine no longer has the address that its node listens on. */
const hasMoved = ({ addresses, isActive, settings }: Survey): boolean => {
  const { host = "" } = Result.getOrUndefined(Endpoint.parse(String(settings["bind"]))) ?? {}
  return !isActive && (Endpoint.isIPv4(host) || Endpoint.isIPv6(host)) && !isAny(host) && !Endpoint.isLoopback(host) &&
    addresses.length > 0 && !addresses.some(({ address }) => address === host)
}

const without = (settings: Values, unset: ReadonlyArray<string>): Values => {
  const isUnset = (name: string, value: string) =>
    unset.some((each) => each === name || ["=", ":"].some((end) => `${name}=${value}${end}`.startsWith(each + end)))
  return Object.fromEntries(
    Object.entries(settings).flatMap(([name, value]) => {
      const kept = [value].flat().filter((each) => !isUnset(name, each))
      // The other upgrade settings are invalid without a source.
      const isOrphan = unset.includes("releases") && /^(?:release-|infrastructure)/.test(name)
      return kept.length === 0 || isOrphan ? [] : [[name, typeof value === "string" ? value : kept]]
    })
  )
}

/** The settings to which the user's are added: a node's own, or else the cluster's. */
const baseOf = ({ given, members, own, peer }: Input): Values => {
  const host = chooseHost(own)
  const port = Number(portOf((own.keys.length > 0 ? own : peer)?.settings["bind"])?.slice(1) ?? 7946)
  const bind = host === undefined ? undefined : Endpoint.format({ host, port })
  if (own.keys.length > 0) {
    const settings = given.unset === undefined ? own.settings : without(own.settings, given.unset)
    if (bind !== undefined && hasMoved(own)) return { ...Struct.omit(settings, ["rpc", "data"]), bind }
    const isMoved = NodeSettings.isGiven(given, "bind") && portOf(settings["bind"]) !== undefined
    return isMoved ? Struct.omit(settings, ["rpc", "data"]) : settings
  }
  const others = members.filter(({ address, status }) => status !== "left" && address !== bind)
  return {
    ...peer === undefined ? defaults : shared(peer.settings),
    name: chooseName(own.hostname, (name) => others.some(({ id }) => id === name)),
    ...bind === undefined ? {} : { bind }
  }
}

/** A grant adds to the existing ones, and replaces only one for the same function and path. An empty one clears them. */
const addGrants = ({ env, flags }: Input["given"], existing: Values[string] = []): NodeSettings.Flags => {
  const { texts = [] } = NodeSettings.lookUp({ env, flags }, "grant") ?? {}
  if (texts.length === 0 || texts.includes("")) return {}
  return {
    grant: [...new Map([existing, texts].flat().filter(Boolean).map((text) => [text.split(":")[0], text])).values()]
  }
}

/** Resolves the settings. `none` turns off a public listener. */
const resolve = ({ given, own }: Input, base: Values) => {
  const file = { path: given.file?.path ?? "the machine's settings", values: { ...base, ...given.file?.values } }
  const input = { ...given, file, hostname: own.hostname, home: "/", version: "0" }
  const off = (["public", "publicTls"] as const).filter((key) => given.flags[key] === "none")
  const values = Struct.omit(file.values, off.map((key) => key === "public" ? key : "public-tls"))
  const flags = { ...Struct.omit(given.flags, off), ...addGrants(given, values["grant"]) }
  // An installed node without the setting is older than its default, and keeps running without isolation.
  const isolationOf = own.keys.length > 0 ? ({ isolation = "off" }: NodeConfig) => isolation : undefined
  return Result.flatMap(
    ServicePlan.make({ ...input, flags, file: { ...file, values } }, [], isolationOf),
    // The plan's own configuration lacks the ports that it assigned.
    ({ values }) => ServicePlan.make({ ...input, flags: {}, env: {}, file: { ...file, values } }, [], isolationOf)
  )
}

/** Whether a gossip address may be the machine's own. An advertised address need not be on any of its interfaces. */
const isAt = ({ addresses, isActive, settings }: Survey, address: string): boolean => {
  const { host } = Result.getOrUndefined(Endpoint.parse(address)) ?? {}
  return addresses.length === 0 || addresses.some((each) => each.address === host) ||
    (isActive && settings["advertise"] !== undefined)
}

const findConflict = ({ destination, members, own }: Input, { address, config }: Omit<Plan, "isChanged">) => {
  const twin = members.find((each) => each.id === config.name && each.address !== address && each.status !== "left")
  if (twin !== undefined && own.keys.length === 0) {
    return usage(`--name: the member at ${twin.address} is already named ${twin.id}`)
  }
  if (twin?.status === "alive" && !isAt(own, twin.address)) {
    return new CommandError({
      reason: "name-taken",
      message: `${destination} is a copy of ${twin.id}, which is running at ${twin.address}; nothing was changed`,
      remedy: "Run `sudo shoal service uninstall` on the copy and move /var/lib/shoal away, then add it again."
    })
  }
  const ours = own.entry === undefined ? [] : [":8080", ...Object.values(own.settings).map(portOf)]
  for (const wanted of [config.public, config.publicTls, config.http, config.bind, config.rpc, config.data]) {
    const user = own.listening.find(({ host, port }) =>
      port === wanted?.port && !ours.includes(`:${port}`) && (isAny(host) || isAny(wanted.host) || host === wanted.host)
    )
    if (user === undefined) continue
    return new CommandError({
      reason: "port-in-use",
      message: `port ${user.port} on ${destination} is in use by ${user.owner}`,
      remedy: "Stop that program, or choose other ports with --public, --public-tls, --http or --bind."
    })
  }
  return undefined
}

/** Whether a node belongs to the cluster of `peer`, even if it has missed a key rotation. */
export const isKin = ({ keyIds }: Survey, peer: Survey): boolean =>
  keyIds.some((id) => peer.keyIds.includes(id) || peer.removedKeyIds.includes(id))

const show = (value: Values[string] | undefined): string =>
  [value ?? "(not set)"].flat().map((text) =>
    text.startsWith("-----")
      ? "(a certificate)"
      : text.replace(/(:\/\/[^:/]*:).*@|(password=)[^&]*/gi, (_, user, key) => key ? `${key}***` : `${user}***@`)
  ).join(", ")

/** Describes each changed setting, without passwords. Seeds change without a restart, and are left out. */
export const difference = (before: Values, after: Values): ReadonlyArray<string> =>
  Object.keys({ ...before, ...after })
    .filter((name) => name !== "join" && !Equal.equals([before[name]].flat(), [after[name]].flat()))
    .map((name) => `${name}: ${show(before[name])} -> ${show(after[name])}`)

export const make = (input: Input): Result.Result<Plan, CommandError | UsageError> =>
  Result.gen(function*() {
    const { destination, members, own, peer } = input
    if (peer !== undefined && own.keys.length > 0 && !isKin(own, peer) && input.isVouchedFor !== true) {
      return yield* Result.fail(
        new CommandError({
          reason: "other-cluster",
          message: `${destination} belongs to another cluster; nothing was changed`,
          remedy: "Remove it with the login of that cluster, or run `sudo shoal service uninstall` there and move " +
            "/var/lib/shoal away. To log in to that cluster instead, pass --context with a new name. " +
            "If it is one of this login's machines, and has only missed key rotations, pass --force."
        })
      )
    }
    const { config, values } = yield* Result.mapError(resolve(input, baseOf(input)), usage)
    if (values["bind"] === undefined && own.keys.length === 0) {
      return yield* Result.fail(usage(`--bind: \`ip address\` shows no address on ${destination}; specify one`))
    }
    const address = Endpoint.format(config.advertise ?? config.bind)
    const conflict = findConflict(input, { values, config, address })
    if (conflict !== undefined) return yield* Result.fail(conflict)
    const seeds = members.filter((each) => each.status === "alive" && each.address !== address).slice(0, maxSeeds)
    const join = [...new Set([...config.join, ...seeds.map((each) => each.address)])].slice(-64)
    const isChanged = !Equal.equals(values, own.settings)
    return { values: join.length === 0 ? values : { ...values, join }, config, address, isChanged }
  })

export const isSupportedNode = (version: string): boolean => parseInt(version) >= 26

export const nodeFolder = (version: string): string => `${root}/node/v${version}`

/** Chooses a machine's Node.js. Unless the user names a version, a private build only moves forward within its major
 * version, because deployed native add-ons are built for one. `local` is the version that runs the CLI. */
export const chooseNode = (
  { own, peer }: Pick<Input, "own" | "peer">,
  { local, wanted }: { readonly local: string; readonly wanted: string | undefined }
): { readonly path: string; readonly version: string } => {
  const { node } = own
  const isSystem = node !== undefined && /^\/(?:usr|opt)\//.test(node.path) && !node.path.startsWith(`${root}/`)
  if (wanted === undefined && isSystem && isSupportedNode(node.version)) return node
  const base = [node, peer?.node].find((each) => each !== undefined && isSupportedNode(each.version))?.version ?? local
  const version = wanted ?? (parseInt(base) === parseInt(local) && isNewer(local, base) ? local : base)
  return { path: `${nodeFolder(version)}/bin/node`, version }
}

/** The address at which a program on the machine reaches the node's HTTP listener. */
export const httpOf = ({ http }: NodeSettings.UpConfig): string =>
  Endpoint.format(isAny(http.host) ? { ...http, host: "127.0.0.1" } : http)
