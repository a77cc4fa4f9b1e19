/** A simulated data directory that can fill up, become read-only, be damaged or be rolled back. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { type Store, StoreError } from "../../../src/library/cluster/Store.ts"
import * as JobTable from "../../../src/platform/jobs/store/JobTable.ts"
import { type Gate, SimDisk } from "../../../src/testing/SimDisk.ts"
import type { World } from "../../../src/testing/World.ts"
import { MemoryFile } from "../kv/MemoryFile.ts"
import type { DiskCondition } from "./Driver.ts"

const mib = 2 ** 20

export class SimStorage {
  readonly disk: SimDisk
  readonly kv = new MemoryFile()
  condition: DiskCondition = "healthy"
  readonly #world: World
  #jobs = JobTable.makeMemory()
  /** Whether reading a job's request fails, as it does if a page of that table is damaged. */
  #isDamaged = false

  constructor(world: World, latency: readonly [number, number]) {
    this.#world = world
    this.disk = new SimDisk(world, { latency })
  }

  get freeBytes(): number {
    return this.condition === "full" ? 0 : this.condition === "nearly-full" ? 55 * mib : 10_000 * mib
  }

  get #refusal(): string | undefined {
    return { full: "no space left on device", "read-only": "read-only file system" }[this.condition as string]
  }

  store(gate: Gate): Store["Service"] {
    const store = this.disk.store(gate)
    const guard = (operation: StoreError["operation"], path: string, write: Effect.Effect<void, StoreError>) =>
      Effect.suspend(() => {
        const detail = this.#refusal
        const isFull = this.condition === "full"
        if (detail === undefined || (isFull && (operation === "move" || operation === "remove"))) return write
        return Effect.delay(new StoreError({ operation, path, reason: isFull ? "Full" : "Permission", detail }), 1)
      })
    return {
      ...store,
      replace: (path, bytes) => guard("replace", path, store.replace(path, bytes)),
      append: (path, bytes) => guard("append", path, store.append(path, bytes)),
      move: (from, to) => guard("move", from, store.move(from, to)),
      remove: (path) => guard("remove", path, store.remove(path))
    }
  }

  get jobs() {
    const table = this.#jobs
    const guard = <A>(write: (input: A) => void) => (input: A) => {
      if (this.#refusal !== undefined) throw new Error(this.#refusal)
      write(input)
    }
    const element = (id: string) => {
      if (this.#isDamaged) throw new Error("database disk image is malformed")
      return table.element(id)
    }
    return {
      ...table,
      element,
      put: guard(table.put),
      remove: guard(table.remove),
      setSeenAt: guard(table.setSeenAt),
      hasRoom: () => this.freeBytes > 64 * mib,
      rebuild: (): boolean => {
        if (!this.#isDamaged || this.#refusal !== undefined) return false
        this.#isDamaged = false
        for (const { id } of this.#records()) table.remove(id)
        return true
      }
    }
  }

  #records() {
    const groups = new Set(Array.from(this.#jobs.totals(), ({ group }) => group))
    return [...groups].flatMap((group) => this.#jobs.page({ group, after: "", limit: Infinity }))
  }

  #replace(files: Iterable<readonly [string, Uint8Array]>): void {
    for (const [path, bytes] of files) this.#world.join(this.#world.fork(this.disk.store().replace(path, bytes)))
  }

  #read(paths: ReadonlyArray<string>) {
    return paths.map((path) => [path, Option.getOrThrow(Effect.runSync(this.disk.store().read(path)))] as const)
  }

  wipe(): void {
    this.disk.wipe()
    this.kv.remove()
    this.#jobs = JobTable.makeMemory()
    this.#isDamaged = false
  }

  damage(part: "catalog" | "jobs"): void {
    if (part === "jobs") this.#isDamaged = true
    else {
      const paths = this.disk.paths().filter((path) => /^(records|values|bundles)\//.test(path))
      this.#replace(this.#read(paths).map(([path, bytes]) => [path, bytes.fill(0, bytes.length >> 1)]))
    }
  }

  /** Returns a function that restores the current contents. */
  snapshot(): () => void {
    const files = this.#read(this.disk.paths())
    const jobs = this.#records().map((record) => ({ ...record, element: this.#jobs.element(record.id) }))
    const seenAt = this.#jobs.seenAt()
    return () => {
      this.wipe()
      this.#replace(files)
      for (const { element, ...job } of jobs) this.#jobs.put(element === undefined ? job : { ...job, element })
      this.#jobs.setSeenAt(seenAt)
    }
  }
}
