/** Buffers this process's recent log lines per function, so that a noisy function evicts only its own lines. PURE.
 *
 * Each reader has a cursor, which is also used to count the lines that were evicted before it read them. Invariants: M5
 * (per-function and total size limits). */
import * as Line from "./Line.ts"

/** The line limit for each function and for the node's own log. */
export const maxLines = 1000
/** The character limit per function. */
const maxSize = 1024 * 1024
/** The character limit across all functions. */
const maxTotalSize = 16 * 1024 * 1024
/** The maximum number of functions with buffered lines. */
const maxTopics = 1000

class Topic {
  readonly name: string
  lines: Array<Line.Line> = []
  /** The index of the oldest retained line. */
  start = 0
  /** The number of lines evicted so far. */
  gone = 0
  size = 0

  constructor(name: string) {
    this.name = name
  }

  get count(): number {
    return this.lines.length - this.start
  }

  /** Evicts the oldest line and returns the size freed. */
  drop(size: number): number {
    const line = this.lines[this.start]
    if (line === undefined) return 0
    this.start++
    this.gone++
    this.size -= size
    if (this.start < maxLines) return size
    this.lines = this.lines.slice(this.start)
    this.start = 0
    return size
  }
}

const everything: Line.Limits = { most: Infinity, size: Infinity }

/** A page of lines. `next` is the new cursor, and `lost` counts lines that were evicted before they were read. */
export interface Read {
  readonly lines: ReadonlyArray<Line.Line>
  readonly next: number
  readonly lost: number
}

export class Journal {
  readonly #node: string
  readonly #run: number
  readonly #topics = new Map<string, Topic>()
  #total = 0
  #size = 0

  constructor({ node, run }: Pick<Line.Line, "node" | "run">) {
    this.#node = node
    this.#run = run
  }

  /** The number of lines written, which is also the end cursor of the combined log. */
  get total(): number {
    return this.#total
  }

  append(draft: Line.Draft): Line.Line {
    const line: Line.Line = { node: this.#node, run: this.#run, seq: this.#total++, ...draft }
    const name = line.function ?? ""
    const topic = this.#topics.get(name) ?? new Topic(name)
    // Keep the map ordered by last write.
    this.#topics.delete(name)
    this.#topics.set(name, topic)
    const size = Line.sizeOf(line)
    topic.lines.push(line)
    topic.size += size
    this.#size += size
    while (topic.count > 1 && (topic.count > maxLines || topic.size > maxSize)) this.#drop(topic)
    if (this.#size > maxTotalSize) this.#relieve()
    const [oldest] = this.#topics.values()
    if (this.#topics.size > maxTopics && oldest !== undefined) {
      this.#size -= oldest.size
      this.#topics.delete(oldest.name)
    }
    return line
  }

  #drop(topic: Topic): void {
    const line = topic.lines[topic.start]
    if (line !== undefined) this.#size -= topic.drop(Line.sizeOf(line))
  }

  /** Halves the largest buffers until the total size is below the limit. Evicting many lines at once avoids scanning
   * every buffer on each write. */
  #relieve(): void {
    while (this.#size > maxTotalSize * 0.95) {
      let largest: Topic | undefined
      for (const topic of this.#topics.values()) if (topic.size > (largest?.size ?? 0)) largest = topic
      if (largest === undefined) return
      const half = largest.size / 2
      while (largest.count > 0 && largest.size > half) this.#drop(largest)
    }
  }

  /** Returns a function's retained lines, or all lines if `name` is undefined, along with the end cursor. */
  kept(name: string | undefined): { readonly lists: ReadonlyArray<ReadonlyArray<Line.Line>>; readonly next: number } {
    const topics = name === undefined
      ? [...this.#topics.values()]
      : [this.#topics.get(name)].filter((_) => _ !== undefined)
    const lists = topics.map(({ lines, start }) => lines.slice(start))
    const [topic] = topics
    return { lists, next: name === undefined ? this.#total : topic === undefined ? 0 : topic.gone + topic.count }
  }

  /** Returns the time from which no line of a function, or of any if `name` is undefined, has been evicted. */
  completeSince(name: string | undefined): number {
    return [...this.#topics.values()].filter((topic) => topic.gone > 0 && topic.name === (name ?? topic.name))
      .reduce((since, { lines, start }) => Math.max(since, (lines[start] ?? lines.at(-1))?.at ?? 0), 0)
  }

  /** Reads from a cursor, or from the oldest retained line. An undefined `name` selects all lines. */
  read(name: string | undefined, from: number | undefined, limits: Line.Limits = everything): Read {
    return name === undefined ? this.#readAll(from, limits) : this.#readTopic(this.#topics.get(name), from, limits)
  }

  #readTopic(topic: Topic | undefined, from: number | undefined, limits: Line.Limits): Read {
    if (topic === undefined) return { lines: [], next: from ?? 0, lost: 0 }
    // Numbering restarts if a function's buffer was evicted and recreated.
    const cursor = from === undefined || from > topic.gone + topic.count ? topic.gone : from
    const first = Math.max(cursor, topic.gone)
    const lines = Line.oldest(topic.lines.slice(topic.start + first - topic.gone), limits)
    return { lines, next: first + lines.length, lost: first - cursor }
  }

  #readAll(from: number | undefined, limits: Line.Limits): Read {
    const found: Array<Line.Line> = []
    for (const topic of this.#topics.values()) {
      for (let at = topic.lines.length - 1; at >= topic.start; at--) {
        const line = topic.lines[at]
        if (line === undefined || line.seq < (from ?? 0)) break
        found.push(line)
      }
    }
    const lines = Line.oldest(found.sort((a, b) => a.seq - b.seq), limits)
    const last = lines.at(-1)
    const next = last === undefined || lines.length === found.length ? this.#total : last.seq + 1
    return { lines, next, lost: from === undefined ? 0 : next - from - lines.length }
  }
}
