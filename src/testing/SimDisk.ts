/** A simulated disk that provides a `Store` in virtual time.
 *
 * Unsynced writes survive a process crash, but a power loss may revert or truncate them. All randomness comes from
 * the world's seed (M7). */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { check, Store, StoreError } from "../library/cluster/Store.ts"
import * as Bytes from "../library/wire/Bytes.ts"
import type { World } from "./World.ts"

/** Disk behavior. Any field can be changed during a simulation. */
export interface Conditions {
  /** The latency range for each step of a write, in milliseconds. Defaults to 0.1 to 1. */
  latency: readonly [min: number, max: number]
  /** Makes writes fail with a `Full` error. Defaults to false. */
  full: boolean
  /** Simulates a disk that lies about syncing: writes to matching paths are acknowledged before they are durable. By
   * default, no paths match. */
  lies: (path: string) => boolean
}

/** Cumulative disk statistics. */
export interface Counters {
  /** The number of accepted writes. `refused` is the number of writes rejected because the disk was full. */
  writes: number
  refused: number
  /** The number of files that a power loss reverted. `torn` is the number of files that a power loss truncated. */
  lost: number
  torn: number
}

/** A change that has reached the page cache but not the disk. */
interface Unsynced {
  /** Whether the file's contents are unsynced, in which case a power loss could truncate them. */
  readonly data: boolean
  /** The path before a rename. After a power loss, the file may be at either path. */
  readonly from?: string
}

interface Change {
  readonly operation: "replace" | "append" | "move" | "remove"
  readonly path: string
  /** Makes the change visible to readers. `synced` means the contents are already durable. */
  readonly show: (synced: boolean) => void
}

/** Runs a callback on behalf of a process, or drops it if the process has exited. */
export type Gate = (run: () => void) => void

/** The approximate delay before the kernel flushes unsynced data, in milliseconds. */
const writeBack = 5000

/** A simulated disk. Processes access it through `store`, and its contents persist when they restart. */
export class SimDisk {
  readonly conditions: Conditions
  readonly counters: Counters = { writes: 0, refused: 0, lost: 0, torn: 0 }
  private readonly world: World
  /** The contents visible to readers. */
  private readonly files = new Map<string, Uint8Array>()
  /** The contents that survive a power loss. */
  private readonly platter = new Map<string, Uint8Array>()
  private readonly unsynced = new Map<string, Unsynced>()

  constructor(world: World, conditions: Partial<Conditions> = {}) {
    this.world = world
    this.conditions = { latency: [0.1, 1], full: false, lies: () => false, ...conditions }
  }

  /** Creates a `Store` for one process. Pass a `gate` to discard pending writes when the process exits. */
  store(gate: Gate = (run) => run()): Store["Service"] {
    return Store.of({
      read: (path) =>
        Effect.map(check("read", path), () => {
          const bytes = this.files.get(path)
          return bytes === undefined ? Option.none() : Option.some(bytes.slice())
        }),
      replace: (path, bytes) =>
        Effect.andThen(check("replace", path, bytes), this.write(this.change("replace", path, bytes.slice()), gate)),
      append: (path, bytes) =>
        Effect.suspend(() => {
          const length = (this.files.get(path)?.length ?? 0) + bytes.length
          const write = Effect.suspend(() =>
            this.write(
              this.change("append", path, Bytes.concat([this.files.get(path) ?? new Uint8Array(), bytes])),
              gate
            )
          )
          return Effect.andThen(check("append", path, { length }), write)
        }),
      move: (from, to) =>
        Effect.andThen(
          Effect.andThen(check("move", from), check("move", to)),
          this.write({ operation: "move", path: to, show: () => this.rename(from, to) }, gate)
        ),
      remove: (path) => Effect.andThen(check("remove", path), this.write(this.change("remove", path), gate)),
      list: (prefix) => Effect.sync(() => this.paths(prefix)),
      location: (path) => `simulated:${path}`
    })
  }

  /** Lists the paths that start with `prefix`, in sorted order. */
  paths(prefix = ""): ReadonlyArray<string> {
    return [...this.files.keys()].filter((path) => path.startsWith(prefix)).sort()
  }

  /** Simulates a power loss. Each unsynced write is randomly lost, kept or truncated. */
  powerLoss(): void {
    for (const [path, { data, from }] of this.unsynced) {
      const roll = this.world.random()
      const bytes = this.files.get(path)
      if (roll < 0.5) {
        this.counters.lost++
        continue
      }
      this.settle(path, from)
      if (data && bytes !== undefined && roll < 0.75) {
        this.counters.torn++
        this.platter.set(path, bytes.slice(0, Math.floor(this.world.random() * bytes.length)))
      }
    }
    this.unsynced.clear()
    this.files.clear()
    for (const [path, bytes] of this.platter) this.files.set(path, bytes)
  }

  /** Erases the disk. */
  wipe(): void {
    this.unsynced.clear()
    this.files.clear()
    this.platter.clear()
  }

  private step(): number {
    const [min, max] = this.conditions.latency
    return min + this.world.random() * (max - min)
  }

  private change(operation: Change["operation"], path: string, bytes?: Uint8Array): Change {
    return {
      operation,
      path,
      show: (synced) => {
        if (bytes === undefined) this.files.delete(path)
        else this.files.set(path, bytes)
        this.unsynced.set(path, { data: !synced || operation === "append" })
      }
    }
  }

  private rename(from: string, to: string): void {
    const bytes = this.files.get(from)
    if (bytes === undefined) return
    const data = this.unsynced.get(from)?.data ?? false
    this.unsynced.delete(from)
    this.files.delete(from)
    this.files.set(to, bytes)
    this.unsynced.set(to, { data, from })
  }

  private write({ operation, path, show }: Change, gate: Gate): Effect.Effect<void, StoreError> {
    return Effect.uninterruptible(Effect.callback<void, StoreError>((resume) => {
      const { conditions, world } = this
      if (conditions.full && (operation === "replace" || operation === "append")) {
        this.counters.refused++
        const error = new StoreError({ operation, path, reason: "Full", detail: "no space left on device" })
        world.after(this.step(), () => gate(() => resume(Effect.fail(error))))
        return
      }
      this.counters.writes++
      const done = () => gate(() => resume(Effect.void))
      if (conditions.lies(path)) {
        show(false)
        world.after(writeBack * (0.2 + world.random()), () => this.sync(path))
        return void world.after(this.step(), done)
      }
      // Like the real store, sync the temporary file before renaming it.
      world.after(this.step(), () =>
        gate(() => {
          show(true)
          world.after(this.step(), () => {
            this.sync(path)
            done()
          })
        }))
    }))
  }

  /** Makes a file durable, even if the process that wrote it has exited. */
  private sync(path: string): void {
    const unsynced = this.unsynced.get(path)
    if (unsynced === undefined) return
    this.unsynced.delete(path)
    this.settle(path, unsynced.from)
  }

  private settle(path: string, from?: string): void {
    if (from !== undefined && !this.files.has(from)) this.platter.delete(from)
    const bytes = this.files.get(path)
    if (bytes === undefined) this.platter.delete(path)
    else this.platter.set(path, bytes)
  }
}
