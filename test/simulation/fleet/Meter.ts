/** Counts the traffic of each machine on a simulated network. */
import type { SimNet } from "../../../src/testing/SimNet.ts"
import { addressesOf } from "../lifecycle/SimMachine.ts"

export interface Cost {
  /** Datagrams and stream segments, sent and received. */
  messages: number
  bytes: number
  /** The other machines with which it exchanged data over a stream. */
  peers: number
  /** The connections that were open at the end, in either direction. */
  connections: number
}

const machineOf = (ip: string): number => {
  const [, high, , low] = ip.split(".")
  return Number(high) * 256 + Number(low)
}

const rpcName = /(?:Call|Catalog|Clock|Cluster|Connection|Job|Log|Placement|Volume)(?:[A-Z][a-z]+)+/

export class Meter {
  /** The number of messages by RPC, for finding the source of a cost. */
  readonly kinds = new Map<string, number>()
  readonly #net: SimNet
  readonly #tallies = new Map<number, { messages: number; bytes: number; readonly peers: Set<number> }>()

  /** Counts until `stop` is called. */
  constructor(net: SimNet) {
    this.#net = net
    net.onSend = (from, to, bytes, kind) => {
      const ends = [machineOf(from), machineOf(to)] as const
      for (const [machine, other] of [ends, [ends[1], ends[0]] as const]) {
        const tally = this.#tallies.get(machine) ?? { messages: 0, bytes: 0, peers: new Set() }
        this.#tallies.set(machine, tally)
        tally.messages++
        tally.bytes += bytes.length
        if (kind === "segment") tally.peers.add(other)
      }
      const head = Buffer.from(bytes.subarray(-200)).toString("latin1")
      const name = kind === "datagram" ? "gossip" : rpcName.exec(head)?.[0] ?? "other"
      this.kinds.set(name, (this.kinds.get(name) ?? 0) + 1)
    }
  }

  stop(): void {
    this.#net.onSend = undefined
  }

  costOf(machine: number): Cost {
    const { bytes = 0, messages = 0, peers } = this.#tallies.get(machine) ?? {}
    const connections = addressesOf(machine).reduce((sum, ip) => sum + (this.#net.hostOf(ip)?.streams.size ?? 0), 0)
    return { messages, bytes, peers: peers?.size ?? 0, connections }
  }
}
