/** One process on a simulated network. */
import type * as DatagramSocket from "effect/socket/DatagramSocket"
import type { Address } from "../library/swim/Member.ts"
import type * as SimStream from "./SimStream.ts"

export class SimHost {
  readonly ip: string
  /** A paused host buffers incoming traffic until it resumes. */
  state: "up" | "paused" | "down" = "up"
  readonly datagrams = new Map<number, DatagramSocket.BackingEvents>()
  readonly listeners = new Map<number, (stream: SimStream.Pipe, remote: Address) => void>()
  readonly streams = new Set<SimStream.Pipe>()
  held: Array<() => void> = []
  nextPort = 32768
  constructor(ip: string) {
    this.ip = ip
  }
}
