/** The messages between a gateway and the control plane of its node. PURE.
 *
 * Boundary: this file defines the messages, nothing more. `LinkServer` answers for the control plane, `src/gateway`
 * sends for the gateway. Every message is plain data that `structuredClone` accepts, so that a gateway can live in a
 * thread of its own; no message carries a secret, a callback or a class instance. A receiver never changes a message.
 * Requests carry an `id` chosen by the gateway, unique per link; each is answered at most once by the reply of the same
 * `id`, and an answer that comes too late is dropped by the gateway.
 * Invariants: M5 (a port holds messages only until its receiver is set, at most `maxHeld`). */
import type * as Manifest from "../Manifest.ts"
import type { CallHistogram } from "./CallHistogram.ts"
import type * as Executor from "./Executor.ts"

/** A function version as the gateway needs it: limits, environment and the digest of its bundle. */
export type Version = Manifest.Manifest

/** A node that has a version warm, by its name and the run of its process. */
export interface Warm {
  readonly id: string
  readonly bootId: number
}

/** A member as the gateway sees it. `data` is `host:port` of its data listener, undefined while it is unknown; `release` is the version of
 * Shoal that it runs. */
export interface Member {
  readonly id: string
  readonly bootId: number
  readonly status: "alive" | "suspect" | "dead" | "left"
  readonly data: string | undefined
  readonly release?: string | undefined
}

/** A part of the calls that ask for no certain version goes to another one than the live one. */
export interface Split {
  /** for these calls only; while another version is live it has no effect */
  readonly from: string
  readonly to: string
  /** ten-thousandths of the calls */
  readonly share: number
  /** what is counted together: another one begins at zero */
  readonly stage: string
}

/** A function with the versions its aliases name (alias -> version); `manifests` holds every version that is kept. */
export interface Function {
  readonly name: string
  readonly aliases: Readonly<Record<string, string>>
  readonly manifests: ReadonlyArray<Version>
  readonly split?: Split | undefined
}

/** Nodes of another release of Shoal, which run a part of all calls. */
export interface Canaries {
  /** the names of those that are ready */
  readonly nodes: ReadonlyArray<string>
  /** ten-thousandths of the calls; with all of them, no call goes anywhere else */
  readonly share: number
  /** the version of that release: while its share grows, whoever got there stays there */
  readonly release: string
  /** what is counted together: another one begins at zero. Without it nothing is compared. */
  readonly stage?: string | undefined
  /** All nodes are to have this release: those that have it are ready, functions begin there, and the others leave one by one. */
  readonly isPromoted: boolean
}

/** Functions that are new or have changed, and the names of those that are gone. */
export interface Functions {
  readonly functions: ReadonlyArray<Function>
  readonly removed: ReadonlyArray<string>
  /** With this the receiver knows all that there is. */
  readonly whole: boolean
  /** Why a starting node is not ready, for `/readyz`. */
  readonly delayedBy?: string | undefined
  /** As they are now; absent when no other release gets calls. */
  readonly canaries?: Canaries | undefined
  /** Its number, to be answered by `Follows`. */
  readonly piece?: number | undefined
}

/** May the asking node start the version itself? `granted`: yes, it holds the start lease (or no node could answer);
 * `wait`: another node is starting it, ask again; `none`: it is warm on `nodes`. */
export type Lease = "granted" | "wait" | "none"

/** What came of starting a version before it is live. `tookMs` is the time until it was loaded, or had failed; `lines` are
 * the last ones it wrote. */
export type Tried =
  | { readonly _tag: "Started"; readonly tookMs: number }
  | {
    readonly _tag: "NotStarted"
    readonly reason: Executor.StartReason
    readonly message: string
    readonly lines: ReadonlyArray<string>
    readonly tookMs: number
  }

/** From a gateway to its control plane. */
export type ToControl =
  /** Where is this version warm? Answered by `Located`. `lease` false: only look, ask for no permission to start. */
  | { readonly _tag: "Locate"; readonly id: number; readonly version: string; readonly lease: boolean }
  /** Which version is this? `ref` is an alias, `@` and a version (or a prefix of it), or undefined for the live one. */
  | { readonly _tag: "Resolve"; readonly id: number; readonly name: string; readonly ref: string | undefined }
  /** Where on this machine's disk is this bundle (fetched from a peer if need be)? Answered by `Bundled`. */
  | { readonly _tag: "Bundle"; readonly id: number; readonly digest: string }
  /** A function did not start from this bundle: is its file damaged? Answered by `Repaired`. */
  | { readonly _tag: "Repair"; readonly id: number; readonly digest: string }
  /** This node has the version warm: register it, end its start lease. */
  | { readonly _tag: "Started"; readonly version: string }
  /** This node no longer has an instance of it: take the entry back. */
  | { readonly _tag: "Stopped"; readonly version: string }
  /** The start continues: keep the lease. Sent every 100 ms by the starter. */
  | { readonly _tag: "LeaseRenew"; readonly version: string }
  /** The start failed or was given up: another node may try. */
  | { readonly _tag: "LeaseEnd"; readonly version: string }
  /** An administration request, guards passed. `path` has no query; `query` comes without `?`. Answered by `AdminReply`. */
  | {
    readonly _tag: "Admin"
    readonly id: number
    readonly method: string
    readonly path: string
    readonly query: string
    readonly body: Uint8Array | undefined
    /** Repeated in errors. */
    readonly callId: string
  }
  /** The client has taken so many bytes of the answer to this `Admin` question, which continues. */
  | { readonly _tag: "Taken"; readonly question: number; readonly bytes: number }
  /** The client of this `Admin` question has gone: what has not begun to take effect may be left. */
  | { readonly _tag: "Gone"; readonly question: number }
  /** This gateway serves by the piece of the catalog of this number, and by those before it. */
  | { readonly _tag: "Follows"; readonly piece: number }
  /** What came of the `Try` of this number. */
  | { readonly _tag: "Tried"; readonly trial: number; readonly outcome: Tried }
  /** Calls of clients that have ended since the last of these. */
  | { readonly _tag: "Counted"; readonly tallies: ReadonlyArray<CallHistogram> }
  /** The gateway has finished every call it had accepted and takes no more. */
  | { readonly _tag: "Drained" }

/** From the control plane to a gateway. */
export type ToGateway =
  /** The members, whole, at the start and after every change. `epoch` is that of the obeyed reign, 0 without one. */
  | {
    readonly _tag: "View"
    readonly self: string
    readonly bootId: number
    readonly role: "master" | "replica" | "worker"
    readonly epoch: number
    readonly members: ReadonlyArray<Member>
  }
  /** At the start all functions, in pieces, then what has changed. */
  | { readonly _tag: "Catalog" } & Functions
  | { readonly _tag: "Located"; readonly id: number; readonly nodes: ReadonlyArray<Warm>; readonly lease: Lease }
  /** `manifest` undefined: no such function or version. `unavailable`: no node could be asked, so it is not known. */
  | {
    readonly _tag: "Resolved"
    readonly id: number
    readonly manifest: Version | undefined
    readonly unavailable: boolean
  }
  /** `path` undefined: it could not be had, `message` says why. */
  | { readonly _tag: "Bundled"; readonly id: number; readonly path: string | undefined; readonly message: string }
  /** `repaired`: the file was damaged or gone, and is here again; otherwise the bundle is not to blame, or not to be had. */
  | { readonly _tag: "Repaired"; readonly id: number; readonly repaired: boolean }
  | {
    readonly _tag: "AdminReply"
    readonly id: number
    readonly status: number
    readonly contentType: string
    readonly body: Uint8Array
    /** Further headers of the answer. */
    readonly headers?: Readonly<Record<string, string>> | undefined
    /** The methods there are, when it was asked with another one. */
    readonly allow?: ReadonlyArray<string> | undefined
    /** More of the body comes in `AdminPart`s, until `AdminEnd`. */
    readonly continues?: true
  }
  | { readonly _tag: "AdminPart"; readonly id: number; readonly body: Uint8Array }
  /** `whole` false: the answer broke off. */
  | { readonly _tag: "AdminEnd"; readonly id: number; readonly whole: boolean }
  /** A deploy asks whether this version starts: start it, and keep the instance until `TryEnd`. Answered by `Tried`. */
  | { readonly _tag: "Try"; readonly trial: number; readonly manifest: Version }
  /** That deploy is over. `live`: calls will come, the instance is the first warm one; otherwise it is not needed. */
  | { readonly _tag: "TryEnd"; readonly trial: number; readonly live: boolean }
  /** The node leaves: answer `/readyz` with 503, close connections after their answer, finish what runs. */
  | { readonly _tag: "Draining" }

/** One end of a link. `post` never blocks and never throws; messages arrive in the order of their posting. */
export interface Port<Out, In> {
  readonly post: (message: Out) => void
  readonly onMessage: (receiver: (message: In) => void) => void
}

export type GatewayPort = Port<ToControl, ToGateway>
export type ControlPort = Port<ToGateway, ToControl>

/** Messages a port keeps for a receiver that is not there yet; beyond it the oldest go. */
export const maxHeld = 4096

/** Creates a one-way channel that buffers messages until a receiver is set. */
export const makeInbox = <A>(): Port<A, A> => {
  let receiver: ((message: A) => void) | undefined
  let held: Array<A> = []
  return {
    post: (message) => {
      if (receiver !== undefined) return receiver(message)
      if (held.length === maxHeld) held.shift()
      held.push(message)
    },
    onMessage: (next) => {
      receiver = next
      const before = held
      held = []
      for (const message of before) next(message)
    }
  }
}

/** Two ends of a link in one thread; a message arrives during its `post`. */
export const pair = (): { readonly gateway: GatewayPort; readonly control: ControlPort } => {
  const up = makeInbox<ToControl>()
  const down = makeInbox<ToGateway>()
  return {
    gateway: { post: up.post, onMessage: down.onMessage },
    control: { post: down.post, onMessage: up.onMessage }
  }
}
