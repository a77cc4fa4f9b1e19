import { assert, it } from "@effect/vitest"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import { MemberIdSchema } from "../../../../src/library/swim/Member.ts"
import type { Retention } from "../../../../src/platform/api/OffsiteSchemas.ts"
import * as Archive from "../../../../src/platform/backup/Archive.ts"
import * as Lineage from "../../../../src/platform/backup/Lineage.ts"
import * as Holds from "../../../../src/platform/backup/offsite/Holds.ts"
import * as Pruning from "../../../../src/platform/backup/offsite/Pruning.ts"
import * as Upload from "../../../../src/platform/backup/offsite/Upload.ts"
import * as MemoryDestination from "./MemoryDestination.ts"

const hourMs = 3_600_000
const clusterId = "a".repeat(12)
const passphrase = { salt: "1".repeat(32), key: "2".repeat(64) }
const body = Archive.write({ createdAt: DateTime.makeUnsafe(0), functions: [], load: () => Effect.succeedNone })
const daily = { schedule: "0 0 * * *", keep: 3 }
const hourly = { schedule: "0 * * * *", keep: 1 }
/** The last backup's process is never a member, as if the node restarted before each backup. */
const view = { self: MemberIdSchema.make("n1"), members: [] }

const make = () => {
  const { destination, objects } = MemoryDestination.make()
  let lineage = Lineage.empty
  let state: Holds.State | undefined
  const rules = () => ({ ...state ?? assert.fail(), clusterId, lineage, passphrase })
  return {
    backUp: Effect.fnUntraced(function*(plan: Retention, ...hours: ReadonlyArray<number>) {
      for (const hour of hours) {
        const origin = { at: hour * hourMs, writer: `${hour}`.padStart(8, "0") }
        state = Holds.next(state, { plan, lineage, view, now: origin.at })
        lineage = Lineage.add(lineage, [origin])
        yield* Upload.store(destination, body, { ...rules(), ...origin, round: origin.writer })
      }
    }),
    makeRoom: Effect.suspend(() => Pruning.makeRoom(destination, rules())),
    hours: () => Pruning.storedBy(clusterId, [...objects.keys()]).map(({ at }) => at / hourMs)
  }
}

it.effect("prunes daily backups as usual through restarts", () =>
  Effect.gen(function*() {
    const { backUp, hours } = make()
    yield* backUp(daily, 24, 48, 72, 96, 120)
    assert.deepStrictEqual(hours(), [120, 96, 72])
  }))

it.effect("keeps the former retention until the former schedule has had its turn", () =>
  Effect.gen(function*() {
    const { backUp, hours } = make()
    yield* backUp(daily, 24, 48, 72)
    yield* backUp(hourly, 80, 81, 82, 98)
    assert.deepStrictEqual(hours(), [98, 82, 72, 48])
    yield* backUp(hourly, 99)
    assert.deepStrictEqual(hours(), [99, 98, 82])
  }))

it.effect("waits at most 32 days", () =>
  Effect.gen(function*() {
    const { backUp, hours } = make()
    const yearly = { schedule: "0 0 1 1 *", keep: 1 }
    yield* backUp(yearly, 1, 2, 1 + 32 * 24)
    assert.include(hours(), 1)
    yield* backUp(yearly, 2 + 32 * 24)
    assert.notInclude(hours(), 1)
  }))

it.effect("makes room in a full destination during the wait", () =>
  Effect.gen(function*() {
    const { backUp, hours, makeRoom } = make()
    yield* backUp(daily, 24, 25, 26, 27)
    assert.isTrue(yield* makeRoom)
    assert.deepStrictEqual(hours(), [27, 26, 25])
  }))
