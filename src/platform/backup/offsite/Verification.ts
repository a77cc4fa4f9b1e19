/** Reads a stored backup, decrypts it and checks every entry. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { PassphraseKey } from "../../secrets/SecretSchemas.ts"
import * as Archive from "../Archive.ts"
import type { Destination, OffsiteError } from "./Destination.ts"
import * as Encryption from "./Encryption.ts"
import type { Summary } from "./Summary.ts"
import { SummaryBuilder } from "./SummaryBuilder.ts"

export type Failure = Archive.ArchiveError | OffsiteError

export const run = Effect.fnUntraced(
  function*({ read }: Destination, name: string, { key }: PassphraseKey): Effect.fn.Return<Summary, Failure> {
    const contents = new SummaryBuilder()
    const events = Archive.read(Encryption.decrypt(read(name), () => Effect.succeed(key)))
    yield* Stream.runForEach(events, (event) => Effect.sync(() => contents.add(event)))
    return contents.summary
  }
)

/** Whether the backup is useless, rather than unreachable, locked or too new. */
export const isDamage = (failure: Failure): boolean =>
  failure._tag === "ArchiveError" && failure.reason !== "newer-format"

export const explain = ({ _tag, message }: Failure): string => _tag === "ArchiveError" ? `it ${message}` : message
