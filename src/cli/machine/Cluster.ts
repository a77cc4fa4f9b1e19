/** The parts that the `shoal machine` commands share: the saved login, the way to the members, and progress. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Store from "../../library/cluster/Store.ts"
import { Cipher } from "../../library/membership/Cipher.ts"
import * as ClusterKey from "../../library/membership/ClusterKey.ts"
import * as Keyring from "../../library/membership/Keyring.ts"
import * as Endpoint from "../../library/settings/Endpoint.ts"
import * as Interfaces from "../../os/net/Interfaces.ts"
import * as TextFile from "../../os/text/TextFile.ts"
import * as Schemas from "../../platform/api/Schemas.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as Contexts from "../client/Contexts.ts"
import { Credentials } from "../client/Credentials.ts"
import { pick } from "../client/Responses.ts"
import { CommandError, usage } from "../Failure.ts"
import * as Progress from "../output/Progress.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as Roster from "./Roster.ts"
import * as Scripts from "./Scripts.ts"
import * as Ssh from "./Ssh.ts"
import * as Survey from "./Survey.ts"
import * as Tunnel from "./Tunnel.ts"

export interface Flags {
  readonly context: string | undefined
  readonly dryRun: boolean
  readonly json: boolean
}

/** Returns the name of the context to use, and the context if it exists. */
export const findLogin = Effect.fnUntraced(function*(flags: Pick<Flags, "context">) {
  const saved = yield* Contexts.read
  const selected = flags.context ?? ((yield* Session).env["SHOAL_CONTEXT"] || saved.current)
  const name = selected === Contexts.local ? "default" : selected
  const context = saved.contexts.find((each) => each.name === name)
  if (context !== undefined && Contexts.machinesOf(context).length === 0) {
    return yield* usage(
      `the login ${name} does not use SSH; run \`shoal machine add USER@HOST --context NAME\` with a new name, ` +
        "to log in through one of its machines or to create another cluster"
    )
  }
  return /^\w[\w.-]{0,62}$/.test(name)
    ? { name, context }
    : yield* usage("--context: expected letters, digits, dots and hyphens")
})

/** Announces a step on stderr, and shows its duration on a terminal. */
export const step = <A, E, R>({ json }: Flags, label: string, work: Effect.Effect<A, E, R>) =>
  json ? work : Session.use(({ printError }) => Effect.andThen(printError(`${label}\n`), Progress.during(" ", work)))

const decodeRing = Schema.decodeOption(Schema.fromJsonString(Keyring.Saved))

export const survey = Effect.fnUntraced(function*(link: Ssh.Link, peer?: string) {
  const cipher = yield* Cipher
  const idOf = (key: string) =>
    Result.getOrUndefined(Result.map(ClusterKey.parse(key), (secret) => ClusterKey.fingerprint(cipher, secret)))
  const readKeys = (file: Uint8Array) => {
    const ring = Option.getOrUndefined(
      Option.flatMap(Store.unseal(file), (text) => decodeRing(String(Buffer.from(text))))
    )
    if (ring === undefined) return undefined
    const keys = ring.keys.toSorted((a, b) => Number(idOf(b) === ring.primary) - Number(idOf(a) === ring.primary))
    return { keys, keyIds: keys.flatMap((key) => idOf(key) ?? []), removedKeyIds: ring.removed }
  }
  const output = yield* Ssh.run(link, Scripts.survey(peer))
  return yield* Effect.fromResult(Survey.parse(link.destination, String(output), readKeys))
})

/** Resolves the user's settings with the machine's addresses and this computer's files. */
export const given = <A>({ addresses }: Survey.Survey, sources: A) => {
  const interfaces = Object.groupBy(
    addresses.map((each) => ({ ...each, family: Endpoint.isIPv4(each.address) ? "IPv4" : "IPv6" })),
    ({ device }) => device
  )
  return { ...sources, addressOn: (place: string) => Interfaces.find(place, interfaces), textOf: TextFile.readSync }
}

export const fieldsOf = ({ message, reason = "failed", remedy, retryable = false }: CommandError) => ({
  message,
  reason,
  retryable,
  ...remedy === undefined ? {} : { remedy }
})

const Members = Schema.Array(pick(Schemas.Member, "id", "address", "status", "release", "metadata"))
export type Members = typeof Members.Type

/** Connects to the first of `machines` whose node is ready. */
export const open = Effect.fnUntraced(function*(
  { name, token }: Pick<Contexts.Context, "name" | "token">,
  machines: ReadonlyArray<Contexts.Machine>,
  connect: Tunnel.Connect
) {
  const { route, url } = yield* Tunnel.open(machines, connect)
  const authorized = <A, R>(call: Effect.Effect<A, CommandError, R>) =>
    Effect.mapError(
      Effect.provideService(call, Credentials, { token, beforeSend: () => Effect.void }),
      (error) =>
        error.answer?.["reason"] !== "forbidden" ? error : new CommandError({
          reason: "forbidden",
          message: `${route().machine.name} rejects the login ${name}: ${error.message}`,
          remedy: `Run \`shoal logout ${name}\`, and log in again with \`shoal machine add\` on one of the members.`
        })
    )
  return {
    route,
    url,
    authorized,
    members: authorized(AdminClient.call(url, "GET /system/members", { reads: Members }))
  }
})

/** Repeats a check for up to a minute while it fails with a retryable error. */
export const eventually = <A, R>(check: Effect.Effect<A, CommandError, R>): Effect.Effect<A, CommandError, R> =>
  Effect.retry(check, {
    while: ({ retryable }) => retryable === true,
    schedule: Schedule.upTo(Schedule.spaced("500 millis"), { duration: "1 minute" })
  })

/** Opens the login's cluster, through another machine than `avoid` if possible, and learns its machines. */
export const enter = Effect.fnUntraced(function*(context: Contexts.Context, connect: Tunnel.Connect, avoid?: string) {
  const isAvoided = ({ destination, name }: Contexts.Machine) => Number(name === avoid || destination === avoid)
  const saved = Contexts.machinesOf(context).toSorted((a, b) => isAvoided(a) - isAvoided(b))
  const cluster = yield* open(context, saved, connect)
  const members = yield* eventually(cluster.members)
  const machines = yield* Roster.learn(context, cluster.url, cluster.route().machine.name)
  return { ...cluster, found: { machines, members }, publish: publish(cluster, machines) }
})

/** Tells the cluster about the running machines that it does not list. */
export const publish = (
  { authorized, members, url }: Effect.Success<ReturnType<typeof open>>,
  machines: ReadonlyArray<Contexts.Machine>
) =>
  eventually(authorized(Effect.gen(function*() {
    const listed = yield* Roster.read(url)
    for (const { address, id, status } of yield* members) {
      const machine = machines.find(({ name }) => name === id)
      if (machine === undefined || status !== "alive" || listed.some(({ name }) => name === id)) continue
      yield* Roster.write(url, { ...machine, address })
    }
  })))

export const warn = (text: string) =>
  Session.use(({ printError }) => printError(`shoal: warning: ${Table.clean(text)}\n`))

/** Connects to those of `machines` that are live members. Warns about the ones that cannot be reached. */
export const reach = (machines: ReadonlyArray<Contexts.Machine>, members: Members, connect: Tunnel.Connect) =>
  Effect.map(
    Effect.forEach(
      machines.filter(({ name }) => members.some(({ id, status }) => id === name && status === "alive")),
      ({ destination, name }) =>
        Effect.gen(function*() {
          const link = yield* connect(destination)
          const { node } = yield* survey(link)
          return node === undefined ? [] : [{ name, link, node: node.path }]
        }).pipe(Effect.catch(({ message }) => Effect.as(warn(`skipping ${name}: ${message}`), [])))
    ),
    (found) => found.flat()
  )
