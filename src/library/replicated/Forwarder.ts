/** Sends a member's writes to whichever member is master, and remembers them until they come back. */
import * as Effect from "effect/Effect"
import { NoMaster, type NotMaster, type PartUnavailable } from "../cluster/ClusterError.ts"
import type { ClusterManager } from "../cluster/ClusterManager.ts"
import * as Reign from "../cluster/election/Reign.ts"
import type { Client } from "../cluster/PeerCalls.ts"
import type { Outcome, Write } from "../cluster/StateRpc.ts"
import * as Peers from "../peers/Peers.ts"
import type { BootId, Run } from "../swim/Member.ts"
import * as Entries from "./Entries.ts"
import type { Holder } from "./Holder.ts"
import type { Master } from "./Master.ts"
import type { OwnWrite } from "./OwnWrites.ts"
import type { Reader } from "./Reader.ts"
import * as WriteBatcher from "./WriteBatcher.ts"

type Outcomes = ReadonlyArray<Outcome>
type Failure = NoMaster | PartUnavailable

/** The parts of a state that writes depend on. */
interface Part {
  readonly holder: Holder
  readonly master: Master
  readonly reader: Reader
}

/** A write acknowledgment from 0.5.0. It has no stamp to wait for. */
const unstamped: Outcome = { _tag: "Written", writer: "", sequence: 0 }

export class Forwarder {
  /** The latest master that turned out to run 0.5.0. */
  private legacy: BootId | undefined
  /** The highest sequence number among this member's acknowledged writes. */
  private after = 0
  private readonly part: Part
  private readonly reader: Reader
  private readonly manager: ClusterManager["Service"]
  private readonly batches: Readonly<Record<"plain" | "expiring" | "conditional", WriteBatcher.Batcher<Outcome>>>

  constructor(part: Part, manager: ClusterManager["Service"]) {
    this.part = part
    this.reader = part.reader
    this.manager = manager
    const batch = (isRepeatable: boolean) => WriteBatcher.make((take) => this.sendAll(take, isRepeatable))
    // A master on 0.5.0 refuses a whole batch if it needs anything new, so plain writes travel by themselves.
    this.batches = { plain: batch(true), expiring: batch(true), conditional: batch(false) }
  }

  /** With `latest`, each attempt sends the write that this returns instead. */
  send(write: Write, latest?: () => Write): Effect.Effect<Outcome, NoMaster> {
    const kind = write.expected !== undefined ? "conditional" : write.ttl !== undefined ? "expiring" : "plain"
    return Effect.catchTag(
      this.batches[kind](write, latest),
      "PartUnavailable",
      ({ detail }) => Effect.succeed<Outcome>({ _tag: "Rejected", detail })
    )
  }

  /** A local master calls `take` only once it accepts writes, so that those interrupted during the wait are left out.
   * Unless the writes are repeatable, they are sent again only if the last master is known to have refused them. */
  private sendAll(take: () => ReadonlyArray<Write>, isRepeatable: boolean): Effect.Effect<Outcomes, Failure> {
    const { holder, master } = this.part
    let isInDoubt = false
    this.reader.start()
    return this.manager.masterCall(
      (to): Effect.Effect<Outcomes, Failure | NotMaster> => {
        if (isInDoubt && !isRepeatable) {
          const lastError = holder.describe("lost its master during an update, which may have taken effect")
          return Effect.fail(new NoMaster({ reign: to.reign, lastError }))
        }
        let writes: ReadonlyArray<Write> = []
        const began = holder.now()
        const sent = to.id === holder.actor.self.id
          ? master.writeAll(to, () => writes = take(), this.after)
          : holder.call(to, undefined, (client) => {
            isInDoubt = true
            return Effect.tapError(
              this.call(client, to, writes = take()),
              ({ _tag }) => Effect.sync(() => isInDoubt = _tag === "RpcClientError")
            )
          })
        return Effect.tap(sent, (outcomes) => Effect.sync(() => this.remember(writes, outcomes, to.reign, began)))
      },
      { retryOn: (error) => error._tag === "PartUnavailable" && error.isTransient }
    )
  }

  private call(client: Client, to: Run, writes: ReadonlyArray<Write>) {
    const { holder } = this.part
    const { name, usage } = holder
    const callLegacy = () => {
      this.legacy = to.bootId
      if (writes.some(({ expected, ttl }) => expected !== undefined || ttl !== undefined)) {
        return Effect.fail(
          holder.fail(`supports lifetimes and updates only once its master, ${to.id}, is upgraded`, true)
        )
      }
      // Without stamps, repeating a write could overwrite a later one.
      const entries = writes.flatMap(({ key, restores, text }) => restores ? [] : [[key, text] as const])
      return Effect.map(client.StateSet({ name, entries }), (rejections): Outcomes => {
        let at = 0
        return writes.map(({ restores }) => {
          const detail = restores ? null : rejections[at++]
          return detail === null
            ? unstamped
            : { _tag: "Rejected", detail: detail ?? "the master did not acknowledge the write" }
        })
      })
    }
    return this.legacy === to.bootId ? callLegacy() : Effect.catchCauseIf(
      client.StateWrite({ name, sender: { usage, sentAt: holder.now(), after: this.after }, writes }),
      (cause) => Peers.unknownProcedure(cause) !== undefined,
      callLegacy
    )
  }

  private remember(writes: ReadonlyArray<Write>, outcomes: Outcomes, by: Reign.Reign, began: number): void {
    const { holder } = this.part
    const { own } = this.reader
    const at = holder.now()
    writes.forEach(({ key, restores, text }, i) => {
      const [outcome, known] = [outcomes[i], own.get(key, undefined)]
      if (restores !== undefined) {
        if (known?.entry.sequence !== restores.sequence) return
        if (outcome?._tag === "Written" && outcome !== unstamped) own.add({ ...known, until: outcome, by })
        else own.delete(key)
      } else if (outcome === unstamped) own.delete(key)
      else if (outcome?._tag === "Written") {
        this.after = Math.max(this.after, outcome.sequence)
        const expiresAt = outcome.ttl === undefined ? undefined : began + outcome.ttl
        own.add({ entry: Entries.make(key, text, outcome, expiresAt), until: outcome, by, at })
      }
    })
    holder.notify()
  }

  /** Forgets the writes that have come back, and repeats those that a former master never passed on. */
  readonly run: Effect.Effect<never> = Effect.suspend(() => {
    const { holder } = this.part
    const { own } = this.reader
    const restore = ({ entry }: OwnWrite) => {
      const { key, sequence, text, writer } = entry
      return Effect.suspend(() =>
        // The write stays in the list if this fails, and reads of its key fail once it is older than `maxStaleness`.
        Effect.ignore(this.send({ key, text, ttl: Entries.ttlAt(entry, holder.now()), restores: { writer, sequence } }))
      )
    }
    return Effect.forever(Effect.gen(function*() {
      yield* holder.until(() => own.count > 0)
      yield* Effect.sleep(250)
      own.prune(holder.table.version)
      const { reign } = holder.state.view
      const orphans = own.all().filter(({ by }) => !Reign.equals(by, reign))
      yield* Effect.forEach(orphans, restore, { concurrency: 256, discard: true })
    }))
  })
}
