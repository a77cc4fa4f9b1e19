/** The machines that a scenario runs on, simulated or real. A driver offers only what an operator has: power, disks, cables and HTTP. */

export interface Request {
  readonly method: "GET" | "POST" | "PUT" | "DELETE"
  readonly path: string
  readonly body?: string | undefined
  readonly token: string
  /** Overrides the Host header. */
  readonly host?: string | undefined
  /** The X-Shoal-Delay header of an async call. Only whole days are supported. */
  readonly delay?: `${number}d` | undefined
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
}

/** Machines are numbered from 1. */
export interface Driver {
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
