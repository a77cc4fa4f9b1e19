/** The protocol on an instance's connection, which is the same for a separate instance and for a group's process.
 *
 * The node opens every stream. Its head is either a call, as `CallText`, or a request, as JSON. In a group, a request
 * names its member, and a call's head starts with its member's ID on a line of its own. Both ends always come from one
 * release, so the protocol may change. */
import type * as Control from "./Control.ts"

/** A request that the instance answers at once, in the trailer of its response. A separate instance omits `member`. */
export type Query =
  /** Asks whether a function has no background work or, for `IsDormant`, also nothing else that could wake it. */
  | { readonly _tag: "IsIdle" | "IsDormant"; readonly member?: number }
  /** Asks for a function's `Executor.Tasks`, as two numbers with a space between them. */
  | { readonly _tag: "CountTasks"; readonly member?: number }

/** The answers to `IsIdle` and `IsDormant`. */
export const yes = "yes"
export const no = "no"

/** Loads a function. The stream ends once that function can take calls, with `Loaded` as its trailer. */
export interface Load {
  readonly _tag: "Load"
  readonly start: Control.StartHead
}

export interface Loaded {
  /** See `Executor.Instance`. */
  readonly isSerial: boolean
  /** For a member of a group, the size of its source. */
  readonly sizeMb?: number
}

export const encodeLoaded = ({ isSerial, sizeMb = 0 }: Loaded): Uint8Array =>
  Buffer.from(`${sizeMb} ${isSerial ? yes : no}`)

/** The function controls the trailer, so any bytes give a result. */
export const decodeLoaded = (trailer: Uint8Array = new Uint8Array()): Required<Loaded> => {
  const [size, serial] = Buffer.from(trailer).toString().split(" ")
  return { sizeMb: Number(size) || 0, isSerial: serial === yes }
}

export type ToInstance = Query | Load

export type ToGroup =
  | Query
  /** The response gets its head when the member begins to load. */
  | Load & { readonly member: number }
  /** If `isWeighed` is set, the process then returns its free memory to the system, and sends a `Sizes` report. */
  | { readonly _tag: "Unload"; readonly member: number; readonly graceMs: number; readonly isWeighed: boolean }

export type Request = ToInstance | ToGroup

/** JSON escapes its newlines, and a call's head has several. Its first character proves nothing, since it can be part
 * of a call ID. */
export const isCall = (head: string): boolean => head.includes("\n")

export const encode = (request: Request): Uint8Array => Buffer.from(JSON.stringify(request))

/** Taken before any function runs, because a function may replace `JSON.parse`. */
export const decode: <A extends Request>(head: string) => A = JSON.parse
