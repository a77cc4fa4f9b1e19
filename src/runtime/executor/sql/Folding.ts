/** Moves a database's log into its snapshot, and deletes the keys that are no longer needed. Each generator yields after
 * every write, so that requests can run in between. */
import * as Format from "../../../sdk/sql/Format.ts"
import { toBatches, type Writer } from "./Writer.ts"

export type Steps = AsyncGenerator<void, void>

/** A fold may rewrite the whole file, so a larger database folds less often. */
export const isDue = ({ follower: { history }, position: { head } }: Writer, minWeight: number): boolean =>
  history.weight >= Math.max(minWeight, head.pages * Format.pageBytes / 4) || head.target !== head.base.generation

/** Deletes the keys with a prefix that `judge` calls garbage. It may instead name the key to continue after. */
async function* deleteAll(writer: Writer, prefix: string, judge: (key: string) => boolean | string): Steps {
  let after: string | undefined
  do {
    const { keys, next } = await writer.store.list(prefix, after)
    const verdicts = keys.map(({ key }) => judge(key))
    const deletes = keys.filter((_, at) => verdicts[at] === true).map(({ key }) => key)
    if (deletes.length > 0) await writer.write({ deletes, usesReserve: true })

    const last = verdicts.at(-1)
    after = next !== undefined && typeof last === "string" ? last : next
    yield
  } while (after !== undefined)
}

/** A key with a later number than `head` belongs to a commit that may still succeed. */
export async function* sweep(writer: Writer): Steps {
  const head = (): Format.Head => writer.position.head
  yield* deleteAll(writer, "log/", (key) => Format.seqOf(key) <= head().trimmed || "log/~")
  yield* deleteAll(writer, "part/", (key) => {
    const id = writer.follower.history.idOf(Format.seqOf(key))
    return Format.seqOf(key) <= head().trimmed || (id !== undefined && id !== key.split("/")[2])
  })
  yield* deleteAll(writer, "chunk/", (key) => {
    const { base, copy, seq, target } = head()
    const [, generation] = key.split("/")
    const isNeeded = [base.generation, target, copy?.generation].includes(generation) || Format.seqOf(key) > seq
    return !isNeeded || `chunk/${generation}/~`
  })
}

/** Writes the chunks that have changed, and then advances `base`. Without `keepsReceipts`, it trims the whole log. */
export async function* fold(writer: Writer, keepsReceipts = true): Steps {
  const { history } = writer.follower
  const { weight } = history
  const { base, pages, seq, target } = writer.position.head
  const chunks = target === base.generation
    ? history.listChunksAfter(base.seq)
    : Array(Format.countChunks(pages)).keys()
  /** After any of these changes, the chunks that are left may no longer be all that the snapshot lacks. */
  const isOvertaken = (): boolean => {
    const { head } = writer.position
    return writer.follower.history !== history || head.target !== target || head.base.seq !== base.seq
  }

  for (const puts of toBatches(writer.chunksOf(target, chunks))) {
    await writer.write({ puts, usesReserve: true })
    yield
    if (isOvertaken()) return
  }

  const trimmed = Math.max(writer.position.head.trimmed, keepsReceipts ? Math.min(seq, history.start) : seq)
  await writer.update({ base: { generation: target, pages, seq }, trimmed })
  history.weight -= weight
  yield* sweep(writer)
}

/** The snapshot may be the copy, which folds can then overwrite again. */
export async function* dropCopy(writer: Writer): Steps {
  await writer.update({ copy: undefined, target: writer.position.head.base.generation })
  yield* sweep(writer)
}

export const finish = async (steps: Steps): Promise<void> => void await Array.fromAsync(steps)
