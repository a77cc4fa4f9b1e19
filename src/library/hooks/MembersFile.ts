/** Maintains a file with the member list, in the format of `shoal members --json`.
 *
 * The file is replaced atomically at startup and after changes, at most ten times per second. Failed writes are
 * retried. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs/promises"
import * as Path from "node:path"
import process from "node:process"
import * as DataDirectory from "../../os/DataDirectory.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as NodeMeta from "../cluster/state/NodeMeta.ts"
import type { Membership } from "../membership/Membership.ts"
import { formatAddress } from "../membership/Transport.ts"
import type { Member } from "../swim/Member.ts"

/** The members file cannot be written. If this happens at startup, the member does not join the cluster. Fix the path
 * and retry. */
export class MembersFileError extends Schema.TaggedError<MembersFileError>()("MembersFileError", {
  path: Schema.String,
  detail: Schema.String
}) {
  override get message(): string {
    return `cannot write the members file ${this.path}: ${this.detail}`
  }
}

type Members = Pick<Membership["Service"], "members" | "changes">

const minWriteInterval = "100 millis"
const retryEvery = "2 seconds"

/** The metadata format of a membership-only process. */
const Plain = Schema.fromJsonString(
  Schema.Struct({ release: Schema.optionalKey(Schema.String), tags: Schema.Record(Schema.String, Schema.String) })
)
const decodePlain = Schema.decodeUnknownOption(Plain)
const encodePlain = Schema.encodeEffect(Plain)
const text = new TextDecoder()

/** Encodes the metadata for a member that does not run functions. */
export const metadata = (fields: typeof Plain.Type): Effect.Effect<Uint8Array, Schema.SchemaError> =>
  Effect.map(encodePlain(fields), (json) => new TextEncoder().encode(json))

/** Converts a member to its JSON representation. */
export const describe = (member: Member) => {
  const meta = NodeMeta.decode(member.meta)
  const plain = meta ?? Option.getOrUndefined(decodePlain(text.decode(member.meta)))
  const { release = null, ...rest } = plain ?? {}
  return {
    id: member.id,
    address: formatAddress(member.address),
    status: member.status,
    role: null,
    incarnation: member.incarnation,
    startedAt: member.startedAt,
    release,
    tags: plain?.tags ?? {},
    metadata: plain === undefined ? null : rest
  }
}

export const write = (membership: Members, path: string): Effect.Effect<void, MembersFileError> =>
  Effect.flatMap(membership.members, (members) => {
    const shown = members.map(describe).sort((a, b) => a.id < b.id ? -1 : 1)
    return replace(path, `${Formatter.formatJson(shown, { space: 2 })}\n`)
  })

/** Resolves a symlink, even if its target does not exist yet. */
const resolveLink = async (path: string): Promise<string> => {
  try {
    return await Fs.realpath(path)
  } catch {
    const link = await Fs.readlink(path).catch(() => undefined)
    return link === undefined ? path : Path.resolve(Path.dirname(path), link)
  }
}

/** Copies the old file's mode and, where permitted, its ownership, so that readers keep their access. */
const copyPermissions = async (file: string, old: string): Promise<void> => {
  const before = await Fs.stat(old).catch(() => undefined)
  if (before === undefined) return
  await Fs.chown(file, before.uid, before.gid).catch(() => Fs.chown(file, -1, before.gid)).catch(() => {})
  await Fs.chmod(file, before.mode & 0o7777)
}

const replace = (path: string, text: string): Effect.Effect<void, MembersFileError> =>
  Effect.uninterruptible(Effect.tryPromise({
    try: async () => {
      const file = await resolveLink(path)
      const temporary = Path.join(Path.dirname(file), `.${Path.basename(file)}.${process.pid}.tmp`)
      await DataDirectory.replace(file, temporary, async () => {
        await Fs.writeFile(temporary, text, { flush: true })
        await copyPermissions(temporary, file)
      })
    },
    catch: (cause) => new MembersFileError({ path, detail: SystemError.explainFile(cause, path) })
  }))

/** Keeps the file up to date until interrupted. */
export const keep = (membership: Members, path: string): Effect.Effect<void> => {
  let failed = false
  const attempt = write(membership, path).pipe(
    Effect.matchEffect({
      onSuccess: () => {
        const wasFailing = failed
        failed = false
        return wasFailing ? Effect.logInfo("resumed writing the members file") : Effect.void
      },
      onFailure: (error) => {
        const isFirstFailure = !failed
        failed = true
        return isFirstFailure
          ? Effect.annotateLogs(Effect.logWarning("cannot write the members file; retrying"), {
            problem: error.message
          })
          : Effect.void
      }
    })
  )
  const again = Stream.filter(Stream.tick(retryEvery), () => failed)
  return Stream.merge(membership.changes, again).pipe(
    Stream.buffer({ capacity: 1, strategy: "sliding" }),
    Stream.runForEach(() => Effect.andThen(attempt, Effect.sleep(minWriteInterval)))
  )
}
