/** Decides whether a version's workflows may run without a job on this node. PURE. */
import type { FunctionIndex } from "../dispatch/FunctionIndex.ts"

export interface Cluster {
  /** Whether an upgrade from a release without feature level 10 can still be rolled back. */
  readonly isMixed?: boolean | undefined
  readonly hasOldNode?: boolean | undefined
}

export interface Node {
  readonly draining: boolean
  readonly functions: FunctionIndex
  /** The names of the stopped functions. */
  readonly stopped: { has(name: string): boolean }
}

export const isOpen = (
  { hasOldNode, isMixed }: Cluster,
  { draining, functions, stopped }: Node,
  { name, version }: { readonly name: string; readonly version: string }
): boolean => {
  // An older master would not rescue the runs of a failed node.
  if (isMixed === true || hasOldNode === true) return false

  // A job runs on the live version, whichever one has enqueued it. During a rollout, the queue divides the jobs.
  const entry = functions.entries.get(name)
  return entry?.live?.version === version && entry.next === undefined && !draining && !stopped.has(name)
}
