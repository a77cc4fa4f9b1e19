/** Measures the state exchange of a member that joins a large cluster. */
import * as Layer from "effect/Layer"
import { compression } from "../../../src/library/member/NodeTransport.ts"
import { datagramOnly, Transport } from "../../../src/library/membership/Transport.ts"
import * as Member from "../../../src/library/swim/Member.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import { Cluster } from "./Cluster.ts"

/** Members with random names, boot IDs, start times and addresses, which compress no better than real ones. */
export const fleet = (count: number, tags = true): Array<Member.Member> => {
  const random = Prng.make(1)
  const below = (limit: number) => Math.floor(Prng.float(random) * limit)
  return Array.from({ length: count }, (_, i) => ({
    id: Member.id(`web-${below(2 ** 32).toString(16)}`),
    bootId: below(2 ** 24) * 2 ** 24 + below(2 ** 24),
    startedAt: below(80_000_000),
    address: { host: `10.1.${below(256)}.${below(256)}`, port: 7946 },
    meta: new TextEncoder().encode(tags ? `{"release":"1.4.${i % 2}","tags":{"zone":"eu-${below(3)}"}}` : ""),
    incarnation: below(4),
    status: "alive"
  }))
}

/** A simulated transport with real compression. */
export const transportOf = (cluster: Cluster, ip: string, streams = true): Layer.Layer<Transport> => {
  const transport = { ...cluster.net.transport(ip), compression }
  return Layer.succeed(Transport, streams ? transport : datagramOnly(transport))
}

/** Returns the stream bytes in both directions. `seed` and `joiner` say which side offers compression. */
export const bytes = (
  options: { readonly seed: boolean; readonly joiner: boolean; readonly tags?: boolean }
): number => {
  const cluster = new Cluster()
  const a = cluster.start("a", "10.0.0.1", { compression: options.seed }, transportOf(cluster, "10.0.0.1"))
  cluster.run(a.service.merge(fleet(999, options.tags), { gossip: false }))
  const join = ["10.0.0.1:7946"]
  const b = cluster.start("b", "10.0.0.2", { compression: options.joiner, join }, transportOf(cluster, "10.0.0.2"))
  cluster.until(() => [a, b].every((node) => cluster.members(node).length === 1001), 200, "the join")
  return [a, b].reduce((sum, node) => sum - cluster.run(node.service.statistics).bytesOut, cluster.net.counters.bytes)
}
