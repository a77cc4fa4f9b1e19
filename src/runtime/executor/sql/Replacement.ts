/** Replaces a database with an uploaded file, in one commit. It also works if the stored database is damaged. */
import * as SqlLink from "../../../contract/protocol/SqlLink.ts"
import * as Folding from "./Folding.ts"
import { Corrupt, type Position, readHead } from "./Follower.ts"
import * as Group from "./Group.ts"
import * as Migrator from "./Migrator.ts"
import type { Upkeep } from "./Upkeep.ts"
import type { Uploads } from "./Uploads.ts"
import type { Writer } from "./Writer.ts"

interface Parts extends Group.Hooks {
  readonly writer: Writer
  readonly upkeep: Upkeep
  readonly uploads: Uploads
}

const unchanged = JSON.stringify({ result: { migrations: [], pending: [], hasCopy: false } satisfies SqlLink.Changed })

/** Turns the cache into the new database. */
const build = ({ uploads, writer: { follower } }: Parts, replacement: SqlLink.Replacement) => {
  const { cache } = follower
  follower.forget()
  const problem = uploads.copyTo(cache.file, replacement)
  if (problem !== undefined) return { error: problem }

  const outcome = Migrator.apply(cache.connection, replacement.plans, replacement.onPending)
  if ("result" in outcome) cache.accept(cache.capture())
  return outcome
}

export const replace = async ({ attempt, body }: Group.Job, parts: Parts): Promise<SqlLink.Reply> => {
  const { now, onRun, upkeep, uploads, writer } = parts
  const { follower } = writer
  const replacement: SqlLink.Replacement = JSON.parse(body.toString())
  const refuse = async (error: string): Promise<SqlLink.Reply> => {
    const outcome = JSON.stringify({ error })
    // An earlier attempt must not succeed after this error.
    if (attempt.isRetry) {
      const { head } = await follower.catchUp()
      const reply = Group.findReply(follower.history, attempt, head.seq)
      if (reply !== undefined) return reply
      await writer.commit(follower.cache.capture(), {
        receipts: [Group.toReceipt(attempt.id, outcome)],
        usesReserve: true
      })
    }
    return Group.toReply(outcome, 0)
  }
  const leaveUnchanged = (seq: number): SqlLink.Reply => {
    uploads.clear()
    return Group.toReply(unchanged, seq)
  }

  upkeep.abandon()
  const current = await follower.catchUp().catch((error: unknown): undefined => {
    if (!(error instanceof Corrupt && replacement.overwrites)) throw error
  })
  const hasCopy = current !== undefined && current.head.pages > 0
  if (current !== undefined) {
    const reply = Group.findReply(follower.history, attempt, current.head.seq)
    if (reply !== undefined) return reply

    // Repeating a restore is no conflict, and must not displace the copy from before it.
    const mayRepeat = replacement.onPending === "skip" && !replacement.overwrites
    if (mayRepeat && uploads.matches(follower.cache.file, replacement)) return leaveUnchanged(current.head.seq)

    const filled = replacement.overwrites
      ? undefined
      : Migrator.findFilledTable(follower.cache.connection, replacement.plans)
    if (filled !== undefined) return refuse(`the table ${filled} ${SqlLink.notEmpty}`)
  }
  if (replacement.isDryRun) return leaveUnchanged(current?.head.seq ?? 0)

  if (hasCopy) await upkeep.foldNow()
  const from: Position = follower.position ?? await readHead(writer.store)

  onRun?.(attempt)
  const built = build(parts, replacement)
  onRun?.()
  if ("error" in built) return refuse(built.error)

  const outcome = JSON.stringify({ result: { ...built.result, hasCopy } satisfies SqlLink.Changed })
  await writer.replace(from, {
    receipts: [Group.toReceipt(attempt.id, outcome)],
    copy: hasCopy ? { at: now() } : undefined
  })
  uploads.clear()
  upkeep.begin(Folding.sweep(writer))
  return Group.toReply(outcome, from.head.seq + 1)
}
