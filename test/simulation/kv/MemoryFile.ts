/** A copy's file in memory, with real SQLite, and a disk that runs its commands in virtual time. */
import * as Layer from "effect/Layer"
import { DatabaseSync } from "node:sqlite"
import type { ControlLink } from "../../../src/contract/LinkApi.ts"
import type * as KvLink from "../../../src/contract/protocol/KvLink.ts"
import * as CommandRunner from "../../../src/platform/kv/database/CommandRunner.ts"
import { KvDisk } from "../../../src/platform/kv/KvDisk.ts"
import { KvRouter } from "../../../src/runtime/gateway/kv/KvRouter.ts"
import type { Gate } from "../../../src/testing/SimDisk.ts"
import type { World } from "../../../src/testing/World.ts"
import * as DiskWork from "./DiskWork.ts"

/** Small enough that comparisons take several steps, and that some histories forget tombstones or outrun the log. */
export const limitsOf = ({ seed }: World) => ({
  tombstones: seed % 3 === 1 ? 4 : 100_000,
  step: 16,
  scrubBytes: 8192,
  logBytes: seed % 4 === 2 ? 600 : 2 ** 20
})

export const healthy = { rowMs: 0.002, syncMs: 0.1, commandMs: 0, scrubMs: 0 }

const tables = ["records", "rows", "parts"]

export class MemoryFile implements CommandRunner.CopyFile {
  readonly path = "store.db"
  database: DatabaseSync | undefined
  free = 2 ** 34
  /** The size of the disk, apart from the space that a copy keeps in reserve. */
  capacity = Infinity
  /** Makes every command fail. */
  failure: string | undefined
  speed: Partial<typeof healthy> = healthy
  /** Whether the next start verifies it in the background. */
  isLarge = false
  syncs = 0
  readonly rowsByCommand = new Map<string, number>()
  readonly #work: DiskWork.Work = { rows: 0, scrubbed: 0, syncs: 0 }
  readonly #damaged: Array<string> = []
  #aside: DatabaseSync | undefined
  #isChanged = false

  readonly exists = () => this.database !== undefined
  readonly open = () => DiskWork.meter(this.database ??= new DatabaseSync(":memory:"), this.#work)
  readonly close = () => {}
  readonly damaged = () => this.#damaged
  readonly room = () => this.capacity === Infinity ? this.free : Math.min(this.free, this.capacity - this.size)

  get size(): number {
    const sql = "SELECT page_count * page_size AS bytes FROM pragma_page_count, pragma_page_size"
    return Number(this.database?.prepare(sql).get()?.["bytes"] ?? 0)
  }

  readonly remove = () => {
    this.database?.close()
    this.database = undefined
    this.#isChanged = true
  }

  readonly setAside = () => {
    this.#damaged.push(`store.db.damaged-${this.#damaged.length}`)
    this.#aside = this.database
    this.database = undefined
  }

  /** Without a mark, the nodes must notice a rollback by comparing their copies. */
  readonly readMark = () => ""
  readonly writeMark = () => {}
  readonly openDamaged = () => this.#aside as DatabaseSync

  readonly take = () => {
    throw new Error("a simulated node has no other data directory")
  }

  readonly guard: CommandRunner.CopyFile["guard"] = (run, onChange) => {
    if (this.failure !== undefined) throw new Error(this.failure)
    if (this.#isChanged) onChange()
    this.#isChanged = false
    return run()
  }

  /** Returns a function that restores the current contents, unless the file has been deleted. */
  snapshot(): () => void {
    const saved = tables.map((table) => this.database?.prepare(`SELECT * FROM ${table}`).all() ?? [])
    return () => {
      this.#isChanged = true
      tables.forEach((table, i) => {
        this.database?.exec(`DELETE FROM ${table}`)
        for (const values of (saved[i] ?? []).map((row) => Object.values(row))) {
          const slots = values.map((value) => value instanceof Uint8Array ? "coalesce(?, x'')" : "?")
          this.database?.prepare(`INSERT INTO ${table} VALUES (${slots.join()})`).run(...values)
        }
      })
    }
  }

  /** A process can end before a command takes effect, or between that and its reply. */
  attach(world: World, gate: Gate, skew: { readonly rate: number }) {
    const run = CommandRunner.make(this, () => this, { ...limitsOf(world), upfrontBytes: this.isLarge ? 0 : Infinity })
    const queue: Array<() => void> = []
    const later = (delayMs: number, act: () => void) => world.after(delayMs + 0.1 + world.random(), () => gate(act))

    const execute = (command: CommandRunner.Command, done: (reply: CommandRunner.Reply) => void): void => {
      Object.assign(this.#work, { rows: 0, scrubbed: 0, syncs: 0 })
      const reply = run(command)
      const { rows, scrubbed, syncs } = this.#work
      this.syncs += syncs
      this.rowsByCommand.set(command[0], rows + (this.rowsByCommand.get(command[0]) ?? 0))

      const { commandMs, rowMs, scrubMs, syncMs } = { ...healthy, ...this.speed }
      later(commandMs + rows * rowMs + scrubbed * scrubMs + syncs * syncMs, () => {
        queue.shift()
        queue[0]?.()
        done(reply)
      })
    }

    const post = (command: () => CommandRunner.Command, done: (reply: CommandRunner.Reply) => void): void => {
      const start = () => later(0, () => execute(command(), done))
      if (queue.push(start) === 1) start()
    }

    const now = () => world.now * skew.rate
    const route = (link: ControlLink) =>
      new KvRouter({
        link: {
          handle: (handlers) => link.handle(handlers),
          // The link's own batching uses real time.
          request: (method, input, _, done) => link.request(method, input, {}, done)
        },
        clock: { now, setTimer: (ms, act) => world.after(ms, () => gate(act)) },
        defer: (job) => job(),
        readCopy: (request, done) =>
          post(
            () => ["readLeased", { ...request, at: now() }],
            (reply) => done("value" in reply ? reply.value as KvLink.LeasedResults : undefined)
          )
      })

    const disk = KvDisk.of({
      hasCopy: this.exists,
      connect: (port) => port.close(),
      post: (command, done) => post(() => command, done)
    })
    return { route, layer: Layer.succeed(KvDisk, disk) }
  }
}
