/** Checks the cluster's ports between a machine and the members, in both directions, before the machine joins.
 *
 * A node only answers authentic datagrams, so UDP is tested with a real ping. The ping names the node as its own
 * sender, which makes it acknowledge the ping and do nothing else. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { Cipher } from "../../library/membership/Cipher.ts"
import * as ClusterKey from "../../library/membership/ClusterKey.ts"
import * as Keyring from "../../library/membership/Keyring.ts"
import * as Sealing from "../../library/membership/Sealing.ts"
import * as Endpoint from "../../library/settings/Endpoint.ts"
import * as Member from "../../library/swim/Member.ts"
import * as Codec from "../../library/wire/Codec.ts"
import * as Envelope from "../../library/wire/Envelope.ts"
import * as Packet from "../../library/wire/Packet.ts"
import { CommandError } from "../Failure.ts"
import type { Plan } from "./MachinePlan.ts"
import { evaluate, listen, probe } from "./RemoteFunctions.ts"
import * as Ssh from "./Ssh.ts"

/** A node's gossip address, and the addresses of its other TCP listeners. */
export interface Target {
  readonly id: string
  readonly address: string
  readonly others: ReadonlyArray<string>
}

/** A machine that can run probes. */
export interface Prober {
  readonly name: string
  readonly link: Ssh.Link
  readonly node: string
}

const endpoints = (addresses: ReadonlyArray<string>) =>
  addresses.map(Endpoint.parse).filter(Result.isSuccess).map(({ success }) => success).filter(({ port }) => port > 0)

export interface Options {
  readonly machine: Prober
  readonly plan: Plan
  readonly keys: ReadonlyArray<string>
  readonly members: ReadonlyArray<Target>
  readonly probers: ReadonlyArray<Prober>
}

export const run = Effect.fnUntraced(
  function*({ keys, machine, members, plan: { address, config }, probers }: Options) {
    const given = keys.map(ClusterKey.parse).filter(Result.isSuccess).map(({ success }) => success)
    const made = yield* Effect.orDie(Keyring.make({ given, saved: undefined, save: () => Effect.void }))
    if (made === undefined) return yield* new CommandError({ message: "the cluster's keys are invalid" })
    const sealing = Sealing.sealed({
      label: Envelope.label(config.label),
      ring: made.keyring.ring,
      cipher: yield* Cipher
    })
    const { encode } = Sealing.around(Packet.make(Codec.binary), sealing)
    const ping = (id: Member.MemberId) =>
      Buffer.from(encode([{ _tag: "Ping", seq: 1, target: id, from: id, bootId: 1, digest: 0 }])).toString("base64")
    const blocked = ({ link, name, node }: Prober, targets: ReadonlyArray<Target>) => {
      const probes = targets.flatMap(({ address, id, others }) => {
        const label = (protocol: string, at: Endpoint.Endpoint) =>
          `${protocol} ${at.port} from ${name} to ${id} (${at.host})`
        const pings = Array.from({ length: 5 }, () => ping(Member.id(id)))
        return [
          ...endpoints([address]).map((at) => ({ ...at, label: label("UDP", at), pings })),
          ...endpoints([address, ...others]).map((at) => ({ ...at, label: label("TCP", at) }))
        ]
      })
      return Effect.map(Ssh.run(link, evaluate("probe", node, probe, probes)), String)
    }
    const { host } = config.advertise ?? config.bind
    const others = [config.rpc, config.data].map(({ port }) => Endpoint.format({ host, port }))
    const checks = [
      blocked(machine, members),
      ...probers.map((each) => blocked(each, [{ id: config.name, address, others }]))
    ]
    yield* Ssh.hold(
      machine.link,
      evaluate("listen", machine.node, listen, [config.bind, config.rpc, config.data])
    )
    const lines = yield* Effect.all(checks, { concurrency: 8 })
    if (lines.join("") === "") return
    return yield* new CommandError({
      reason: "ports-blocked",
      message: `these cluster ports are blocked:\n${lines.join("").trim()}`,
      remedy: "Open them in the firewall, or choose another address with --bind, and run this command again."
    })
  },
  Effect.scoped
)
