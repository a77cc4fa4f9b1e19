/** The lines that one run of a node has written, as far as they are kept. PURE.
 *
 * Job: the last lines of each function and of the node itself, so that one that writes much drives out its own lines only; and
 * cursors, by which any number of readers take them at their own pace.
 * Boundary: no reader is known here. What one missed follows from its cursor, exactly.
 * Invariants: M5 (lines and characters of each function, and of all). */
import * as Line from "./Line.ts"

/** Lines kept of each function, and of the node itself. */
export const maxLines = 1000
/** Characters of them. */
const maxSize = 1024 * 1024
/** Characters of all. */
const maxWhole = 16 * 1024 * 1024
/** Functions whose lines are kept. */
const maxTopics = 1000

class Topic {
  readonly name: string
  lines: Array<Line.Line> = []
  /** where the kept ones begin */
  start = 0
  /** how many there have been before those */
  gone = 0
  size = 0

  constructor(name: string) {
    this.name = name
  }

  get count(): number {
    return this.lines.length - this.start
  }

  /** Characters that are free again. */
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

/** What a reader gets: `next` is its cursor from then on, `lost` the lines between its last one and these that are gone. */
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

  /** Lines written so far; also the cursor behind all of them, for a reader of everything. */
  get total(): number {
    return this.#total
  }

  append(draft: Line.Draft): Line.Line {
    const line: Line.Line = { node: this.#node, run: this.#run, seq: this.#total++, ...draft }
    const name = line.function ?? ""
    const topic = this.#topics.get(name) ?? new Topic(name)
    // The last one written is the last in the map.
    this.#topics.delete(name)
    this.#topics.set(name, topic)
    const size = Line.sizeOf(line)
    topic.lines.push(line)
    topic.size += size
    this.#size += size
    while (topic.count > 1 && (topic.count > maxLines || topic.size > maxSize)) this.#drop(topic)
    if (this.#size > maxWhole) this.#relieve()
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

  /** Takes from those that have the most, a good deal at a time: it looks at all of them. */
  #relieve(): void {
    while (this.#size > maxWhole * 0.95) {
      let largest: Topic | undefined
      for (const topic of this.#topics.values()) if (topic.size > (largest?.size ?? 0)) largest = topic
      if (largest === undefined) return
      const half = largest.size / 2
      while (largest.count > 0 && largest.size > half) this.#drop(largest)
    }
  }

  /** All that is kept of a function, or of each and the node itself, and the cursor behind it. */
  kept(name: string | undefined): { readonly lists: ReadonlyArray<ReadonlyArray<Line.Line>>; readonly next: number } {
    const topics = name === undefined
      ? [...this.#topics.values()]
      : [this.#topics.get(name)].filter((_) => _ !== undefined)
    const lists = topics.map(({ lines, start }) => lines.slice(start))
    const [topic] = topics
    return { lists, next: name === undefined ? this.#total : topic === undefined ? 0 : topic.gone + topic.count }
  }

  /** The next lines of a function, or of all and the node itself, from a cursor or from the first that is kept. */
  read(name: string | undefined, from: number | undefined, limits: Line.Limits = everything): Read {
    return name === undefined ? this.#readAll(from, limits) : this.#readTopic(this.#topics.get(name), from, limits)
  }

  #readTopic(topic: Topic | undefined, from: number | undefined, limits: Line.Limits): Read {
    if (topic === undefined) return { lines: [], next: from ?? 0, lost: 0 }
    // A function that was forgotten and writes again counts from the beginning.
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
