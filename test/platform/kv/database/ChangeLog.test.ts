import { describe, expect, it } from "@effect/vitest"
import { DatabaseSync } from "node:sqlite"
import { ChangeLog, schema } from "../../../../src/platform/kv/database/ChangeLog.ts"
import * as Paths from "../../../../src/platform/kv/Paths.ts"
import { mulberry32 } from "../../../../src/testing/World.ts"

/** Each write has a number, which names its path and becomes the copy's checksum. */
const copyWith = (writes: ReadonlyArray<number>, maxBytes = 2 ** 20) => {
  const database = new DatabaseSync(":memory:")
  database.exec(schema)
  const log = new ChangeLog(database, maxBytes)
  writes.forEach((number, index) => log.append([String(number)], writes[index - 1] ?? 0))
  return { database, log: new ChangeLog(database, maxBytes), checksum: writes.at(-1) ?? 0 }
}

const numbers = (first: number, length: number) => Array.from({ length }, (_, index) => first + index)

describe("a change log", () => {
  it("names every path since two copies parted, and few others", () => {
    for (let seed = 1; seed <= 30; seed++) {
      const random = mulberry32(seed)
      const [left = [], right = []] = [2000, 3000].map((first) => numbers(first, Math.floor(random() ** 3 * 300)))
      const ours = copyWith([...numbers(1000, 100), ...left])
      const theirs = copyWith([...numbers(1000, 100), ...right])

      const fork = ours.log.findFork(ours.checksum, theirs.log.landmarks(theirs.checksum)) ??
        expect.fail(`seed ${seed}`)
      const paths = new Set([...ours.log.read(fork.ours).paths, ...theirs.log.read(fork.theirs).paths].map(Number))
      expect(paths.isSupersetOf(new Set([...left, ...right])), `seed ${seed}`).toBe(true)
      expect(paths.size, `seed ${seed}`).toBeLessThanOrEqual(left.length + 1.1 * right.length + 1)
    }
  })

  it("stays within its size, and then knows no fork", () => {
    const ours = copyWith(numbers(1000, 2000), 2000)
    const theirs = copyWith(numbers(1000, 10))
    expect(ours.database.prepare("SELECT * FROM changes").all().length).toBeLessThan(105)
    expect(ours.log.findFork(ours.checksum, theirs.log.landmarks(theirs.checksum))).toBeUndefined()
  })

  it("keeps any key intact", () => {
    const paths = ["\0", "\x01\x01", "a\x01", "😀\n"].map((key) => Paths.of("test", key))
    const { log } = copyWith([])
    log.append(paths, 0)
    expect(log.read({ from: 0, to: 1 }).paths).toEqual(paths)
  })
})
