/** Reads a namespace as it was at one moment, while writes continue. A row that a scan has yet to read is preserved
 * before it changes, so a scan needs at most as much space as its namespace. */
import * as BufferGarbage from "../../../os/v8/BufferGarbage.ts"
import type { Item, ScanPage } from "../KvSchemas.ts"
import * as Paths from "../Paths.ts"
import { Mismatch, Stale } from "./Refusals.ts"
import * as Rows from "./Rows.ts"
import type { Table } from "./Table.ts"

interface Start {
  readonly namespace: string
  readonly now: number
  readonly sequence: number
}

interface Scan extends Start {
  readonly prefix: string
  readonly blobs: Set<string>
  /** The start of the latest page, which the caller may request again. */
  after: string
  /** The number of rows from there on, and in that page. */
  remaining: number
  pageRows: number
  idleRounds: number
}

const maxScans = 32
const maxIdleRounds = 300

export class Scans {
  readonly #table: Table
  readonly #step: number
  readonly #scans = new Map<string, Scan>()

  constructor(table: Table, step: number) {
    this.#table = table
    this.#step = step
  }

  open(id: string, start: Start): void {
    if (this.#scans.size >= maxScans) throw new Stale("too many exports and backups are running")
    const remaining = this.#table.usage.keysIn(start.namespace)
    const prefix = Paths.of(start.namespace, "")
    this.#scans.set(id, { ...start, prefix, remaining, blobs: new Set(), after: "", pageRows: 0, idleRounds: 0 })
  }

  /** Call it in the transaction that changes these rows. */
  preserve(paths: ReadonlyArray<string>): void {
    for (const [id, scan] of this.#scans) {
      for (const path of paths) {
        const blob = path.startsWith(scan.prefix) ? this.#table.preserve(id, path, scan) : undefined
        if (blob !== undefined) scan.blobs.add(blob)
      }
    }
  }

  page(id: string, after: string): ScanPage {
    const scan = this.#scans.get(id)
    if (scan === undefined) throw new Stale("its holder has ended the snapshot; try again")
    if (after !== scan.after) scan.remaining -= scan.pageRows
    Object.assign(scan, { after, pageRows: 0, idleRounds: 0 })
    const items: Array<Item> = []
    let bytes = 0
    let seen = 0
    let previous: string | undefined
    for (const row of this.#table.withPreserved(id, scan)) {
      if (seen >= this.#step || bytes > Paths.pageBytes) return { items, next: previous }
      previous = Rows.verify(row).path
      seen++
      if (row.sequence > scan.sequence || row.size === null) continue
      scan.pageRows++
      bytes += row.size
      BufferGarbage.addInWorker(row.size)
      if (Rows.isLive(row, scan.now)) items.push(Rows.toItem(row))
    }
    if (scan.remaining !== scan.pageRows) throw new Mismatch()
    return { items }
  }

  needs(blob: string): boolean {
    return this.#scans.values().some(({ blobs }) => blobs.has(blob))
  }

  close(id: string): void {
    this.#scans.delete(id)
  }

  closeAll(): void {
    this.#scans.clear()
  }

  /** Ends abandoned scans, and frees some rows. Call it once a second, in a transaction. */
  maintain(): void {
    for (const [id, scan] of this.#scans) if (++scan.idleRounds > maxIdleRounds) this.close(id)
    this.#table.releasePreserved([...this.#scans.keys()], this.#step)
  }
}
