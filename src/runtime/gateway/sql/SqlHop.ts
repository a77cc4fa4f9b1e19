/** Carries attempts to the nodes that own their databases. Those of one turn share a stream of the data connection, which
 * ends with the last reply. A database's queries arrive in the order in which they were sent. */
import * as KvNames from "../../../contract/protocol/KvNames.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import type { MuxStream } from "../../../contract/protocol/MuxStream.ts"
import * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import type { Fields } from "../../../sdk/kv/Operations.ts"
import * as Wire from "../../../sdk/kv/Wire.ts"
import * as Frames from "../../executor/sql/Frames.ts"
import * as Hop from "../forward/Hop.ts"
import type { PeerPool } from "../forward/PeerPool.ts"

export type Handle = (request: SqlLink.Request, attempt: SqlLink.Attempt) => Promise<SqlLink.Reply>

interface Batch {
  readonly owner: Link.NodeRef
  readonly frames: Array<Wire.Frame>
  /** By the IDs of the frames. */
  readonly waiting: Map<number, (reply: SqlLink.Reply) => void>
}

/** A later stream can overtake one that carries more than this. */
const maxOrderedBytes = 16 * 1024

const readFrom = (
  stream: MuxStream,
  onFrame: Parameters<typeof Frames.makeReader>[0],
  onMalformed: () => void
): void => {
  const read = Frames.makeReader(onFrame, onMalformed)
  stream.onData = (chunk) => {
    stream.consumed(chunk.length)
    read(chunk)
  }
}

const fail = ({ waiting }: Batch, failure: SqlLink.Failure): void => {
  for (const resolve of waiting.values()) resolve(failure)
  waiting.clear()
}

export class Sender {
  readonly #peers: Pick<PeerPool, "open">
  /** By line. The queries for one database on one owner form a line, and any other attempt has its own. */
  readonly #unsent = new Map<string, Batch>()
  /** The lines that are waiting for the end of a large batch. */
  readonly #held = new Set<string>()
  /** Cancels each batch that a peer has. */
  readonly #sent = new Map<Batch, () => void>()

  constructor(peers: Pick<PeerPool, "open">) {
    this.#peers = peers
  }

  send(owner: Link.NodeRef, { body, namespace }: SqlLink.Request, attempt: SqlLink.Attempt): Promise<SqlLink.Reply> {
    const line = `${owner.id} ${attempt.kind === "query" ? namespace : attempt.id + attempt.kind}`
    const { frames, waiting } = this.#unsent.getOrInsertComputed(line, () => {
      setImmediate(() => this.#flush(line))
      return { owner, frames: [], waiting: new Map() }
    })
    const id = frames.length
    frames.push({ id, head: JSON.stringify({ namespace, attempt }), value: body })
    return new Promise((resolve) => waiting.set(id, resolve))
  }

  /** Lets the attempts that a peer has go elsewhere. */
  abandon(node: string): void {
    for (const [line, batch] of this.#unsent) {
      if (batch.owner.id !== node) continue
      this.#unsent.delete(line)
      fail(batch, SqlLink.failure("overloaded", `the node ${node} is unreachable`))
    }
    for (const [{ owner }, cancel] of this.#sent) if (owner.id === node) cancel()
  }

  #flush(line: string): void {
    const batch = this.#unsent.get(line)
    if (batch === undefined || this.#held.has(line)) return

    this.#unsent.delete(line)
    const isLarge = batch.frames.reduce((bytes, { value }) => bytes + value.length, 0) > maxOrderedBytes
    if (isLarge) this.#held.add(line)
    const onEnd = (): void => {
      if (isLarge && this.#held.delete(line)) this.#flush(line)
    }
    this.#peers.open(batch.owner, Hop.sql, (stream) => this.#use(batch, stream, onEnd))
  }

  #use(batch: Batch, stream: MuxStream | undefined, onEnd: () => void): void {
    const { frames, owner, waiting } = batch
    if (stream === undefined) {
      fail(batch, SqlLink.failure("overloaded", `the node ${owner.id} is unreachable`))
      return onEnd()
    }

    const end = (): void => {
      if (!this.#sent.delete(batch)) return
      if (waiting.size > 0) fail(batch, SqlLink.failure("unavailable", `the connection to the node ${owner.id} failed`))
      onEnd()
    }
    const cancel = (): void => {
      stream.cancel()
      end()
    }
    const receive = (id: number, fields: Fields, value: Buffer): void => {
      waiting.get(id)?.(Frames.toReply(fields, value))
      waiting.delete(id)
    }
    this.#sent.set(batch, cancel)
    stream.onEnd = stream.onError = stream.onCancel = end
    readFrom(stream, receive, cancel)
    for (const chunk of Wire.encode(frames.splice(0))) stream.write(chunk)
    stream.end()
  }
}

const decode = ({ attempt, namespace }: Fields, body: Buffer): Parameters<Handle> | undefined => {
  const { after, id, isRetry, kind }: Fields = Object(attempt)
  const known = SqlLink.kinds.find((each) => each === kind)
  if (typeof namespace !== "string" || !KvNames.isDatabase(namespace) || known === undefined) return undefined
  if (typeof id !== "string" || id.length > 40 || typeof after !== "number") return undefined
  return [{ namespace, kind: known, body }, { id, kind: known, after, isRetry: isRetry === true }]
}

/** Serves a stream whose head is `Hop.sql`. */
export const serve = (stream: MuxStream, handle: Handle): void => {
  /** The attempts without a reply, and the input until it ends. */
  let open = 1
  const finish = (count: number): void => {
    open -= count
    if (open === 0) stream.end()
  }
  const write = (frames: ReadonlyArray<Wire.Frame>): void => {
    if (stream.headSent !== true) stream.head(Hop.sql)
    for (const chunk of Wire.encode(frames)) stream.write(chunk)
    finish(frames.length)
  }
  const send = Frames.makeWriter(write, (flush) => process.nextTick(flush))
  const reject = (): void => stream.error(Hop.failedCode("bad-request"), "")

  stream.onEnd = () => finish(1)
  readFrom(stream, (id, fields, body) => {
    const attempt = decode(fields, body)
    if (attempt === undefined) return reject()
    open++
    void handle(...attempt).then((reply) => Frames.sendReply(send, id, reply))
  }, reject)
}
