/** Decides whether an engine serves a request. The gate is a row among the engine's data, so a move fences every write,
 * whatever a node has heard from the catalog. PURE. */
import * as Paths from "../Paths.ts"

export interface Gate {
  readonly store: string
  /** The last move that changed the gate. */
  readonly generation: number
  /** A source goes from `open` through `frozen` to `retired`, and a destination from `loading` to `open`. */
  readonly state: "open" | "frozen" | "retired" | "loading"
  /** The pass of ordinary requests. */
  readonly pass: string
  /** The pass of the move's current attempt. A canceled move has none. */
  readonly mover?: string | undefined
  /** Identifies the copy that the move has verified. */
  readonly copy?: string | undefined
}

export const target = { namespace: "!engine", key: "gate" }
export const path = Paths.of(target.namespace, target.key)

/** The gate of a store that has never been moved. */
export const initial: Gate = { store: "", generation: 0, state: "open", pass: "" }

/** The pass for reading and changing the gate itself. */
export const masterPass = "*"

export const encode = (gate: Gate): Uint8Array => new TextEncoder().encode(JSON.stringify(gate))

export const decode = (row: { readonly value: Uint8Array } | undefined): Gate =>
  row === undefined ? initial : JSON.parse(new TextDecoder().decode(row.value)) as Gate

export const isServing = ({ state }: Gate): boolean => state === "open" || state === "frozen"

export const admits = (gate: Gate, pass: string, kind: "read" | "write"): boolean =>
  pass === masterPass || pass === gate.mover ||
  (pass === gate.pass && (kind === "read" ? isServing(gate) : gate.state === "open"))

/** Nothing expires in an engine that is out of service, so a copy stands still while it is verified. */
export const clock = (gate: Gate, now: number): number => isServing(gate) ? now : 0
