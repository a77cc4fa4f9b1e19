/** The machines that a scenario runs on, simulated or real. A driver offers only what an operator has: power, disks, cables and HTTP. */
import type { Authority } from "./Authority.ts"
import type { Fault } from "./Faults.ts"

export interface Request {
  readonly method: "GET" | "POST" | "PUT" | "DELETE"
  readonly path: string
  readonly body?: string | undefined
  readonly token: string
  /** Overrides the Host header. */
  readonly host?: string | undefined
  /** The X-Shoal-Delay header of an async call. */
  readonly delay?: `${number}${"d" | "s"}` | undefined
  /** Returns without a response, and leaves the request running. */
  readonly isDetached?: boolean
}

export interface Response {
  /** Zero if the machine did not respond. */
  readonly status: number
  readonly body: string
}

/** The software and cluster key that a machine was set up with. Its start command names them at every boot. */
export interface Image {
  readonly version: string
  readonly key: string
  /** Replaces a simulated node's name. */
  readonly name?: string
  /** Makes a simulated node report its load, and place and check the versions that it deploys. It has room for an
   * instance unless `isFull` returns true, and moves a version to another node with `startOn`. */
  readonly placement?: {
    readonly isFull: () => boolean
    readonly isShortOfCpu?: () => boolean
    readonly startOn: (node: string, name: string, version: string) => void
  }
}

export type DiskCondition = "healthy" | "nearly-full" | "full" | "read-only"

/** One attempt of a job. */
export interface Run {
  readonly id: string
  /** The function's name. */
  readonly name: string
  readonly machine: number
}

/** The ways in which a machine can go wrong without stopping. */
export interface Hardware {
  supports(fault: Fault): boolean
  /** Changes the key in the machine's start command. */
  configureKey(machine: number, key: string): void
  /** Steps wall clocks. `all` includes machines that are added later. */
  shiftClocks(machines: ReadonlyArray<number> | "all", byMs: number): void
  setDisk(machine: number, condition: DiskCondition): void
  /** Corrupts files on a stopped machine. */
  damage(machine: number, part: "catalog" | "jobs"): void
  /** Copies a stopped machine's disk. Returns a function that restores the copy. */
  snapshot(machine: number): () => void
  /** Drops packets in one direction, until the next call to `isolate`. */
  cut(from: number, to: number): void
  /** Gives every link this round trip, with jitter, loss and a low rate. Returns a function that undoes it. */
  slowDown?(roundTripMs: number): () => void
  /** Cuts exactly these machines off from the database. */
  blockDatabase(machines: ReadonlyArray<number>): void
  /** Where functions on real machines record their runs. */
  readonly runsFile: string
  /** Every run so far, oldest first. */
  runs(): ReadonlyArray<Run>
  readonly authority: Authority
}

/** The part of each machine's disk that holds volumes. */
export interface VolumeDisks {
  /** Returns a function that restores the current contents. */
  copy(machine: number): () => void
  setFull(machine: number, isFull: boolean): void
}

/** Machines are numbered from 1. */
export interface Driver {
  /** Set only in simulations. */
  readonly volumes?: VolumeDisks
  /** Set only in scenarios with faults. */
  readonly hardware: Hardware | undefined
  /** Gives a new or stopped machine an empty disk. */
  provision(machine: number, image: Image): Promise<void>
  /** Starts the node without waiting for it. */
  start(machine: number, peers: ReadonlyArray<number>): void
  /** Sends SIGTERM. */
  stop(machine: number): void
  crash(machine: number): void
  isRunning(machine: number): boolean
  /** Cuts these machines off from the rest. An empty list heals the network. */
  isolate(machines: ReadonlyArray<number>): void
  /** Adds a release to the release source. A broken release fails at startup. */
  publish(version: string, isBroken: boolean): Promise<void>
  request(machine: number, request: Request): Promise<Response>
  /** Inspects the disk directly, because a call would fetch a missing bundle and hide the loss. */
  hasBundle(machine: number, digest: string): Promise<boolean>
  /** Milliseconds since the driver was created. */
  now(): number
  sleep(millis: number): Promise<void>
  logs(): string
  close(): Promise<void>
}

export const initialVersion = "1.0.0"
