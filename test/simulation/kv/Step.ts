/** One fault or change in a history, and the helpers that steps share. */
import { type KvCluster, namespace } from "./KvCluster.ts"
import type { Workload } from "./Workload.ts"

export interface Scene {
  readonly cluster: KvCluster
  readonly load: Workload
  /** The primary comes first. */
  readonly holders: ReadonlyArray<number>
  /** The keys that earlier steps left, which must stay as they are. */
  readonly settled: Map<string, string>
  /** Waits for a random time of up to `maxMs`, which is often very short, and ends in the middle of a batch. */
  readonly wait: (maxMs: number) => void
}

export interface Step {
  readonly minSize?: number
  /** Whether the operator runs `shoal kv recover`. Only then may two sides write, and their merge must report what it drops. */
  readonly acceptsLoss?: boolean
  /** Whether no call may fail. */
  readonly isSeamless?: (size: number) => boolean
  /** The disks that must have each acknowledged write. */
  readonly copies?: (size: number) => number
  readonly run: (scene: Scene) => void
}

export const always = () => true
export const withPeers = (size: number) => size > 1
/** A pair stops writing while its tiebreaker is down. */
export const withSurvivors = (size: number) => size > 2
export const lessOne = (size: number) => Math.min(3, size - 1)

export const expect = (isTrue: boolean, violation: string): void => {
  if (!isTrue) throw new Error(violation)
}

/** Outside the checked namespace. */
export const write = (cluster: KvCluster, machine: number) => cluster.put(machine, "probe", "", { namespace: "probes" })

export const expectWrite = (cluster: KvCluster, machine: number, withinMs: number): void => {
  const began = cluster.world.now
  const result = write(cluster, machine)
  const tookMs = cluster.world.now - began
  expect(result._tag === "Written" && tookMs <= withinMs, `[pause] ${JSON.stringify(result)} took ${tookMs} ms`)
}

export const othersThan = (cluster: KvCluster, ...machines: ReadonlyArray<number>) =>
  cluster.running.filter((machine) => !machines.includes(machine))

/** Has the operator recover the store on a machine that is cut off, unless it can write anyway. */
export const continueAlone = (cluster: KvCluster, machine: number): void => {
  cluster.until("continue alone [available]", () => {
    cluster.request(machine, "/system/kv/recover", {})
    const status = cluster.review(machine)
    return status !== undefined && status.obstacle === undefined && write(cluster, machine)._tag === "Written"
  })
}

/** Deletes more old keys than the store keeps tombstones for. */
export const deleteSome = ({ cluster, settled }: Scene, machine: number): void => {
  for (const key of cluster.shuffle([...settled.keys()]).slice(0, 8)) {
    const isDeleted = () => cluster.call(machine, { _tag: "Delete", namespace, key })._tag === "Written"
    cluster.until("delete a key [available]", isDeleted)
    settled.delete(key)
  }
  cluster.world.runFor(1500)
}
