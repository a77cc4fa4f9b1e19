import { assert, describe, it } from "@effect/vitest"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as NodeSettings from "../../../src/platform/config/NodeSettings.ts"
import * as QueueSetting from "../../../src/platform/config/QueueSetting.ts"

const resolve = (queue?: string) =>
  NodeSettings.resolve({ flags: { queue }, env: {}, hostname: "box", home: "/", version: "1" })

describe("QueueSetting", () => {
  it("selects the embedded store by default", () => {
    for (const result of [resolve(), resolve("embedded")]) {
      assert.notProperty(Result.getOrThrow(result), "queue")
    }
  })

  it.each([
    "postgres://app:hunter2@db:5432/jobs?sslmode=verify-full",
    "postgresql://app:hunter2%2F%40@[::1]/jobs",
    "postgresql://app:hunter2@/jobs?host=/run/postgresql",
    "postgres:///jobs?host=/run/postgresql&password=hunter2"
  ])("accepts %s and hides it", (url) => {
    const resolved = Result.getOrThrow(resolve(url))
    assert.strictEqual(resolved.queue && Redacted.value(resolved.queue), url)
    assert.notInclude(JSON.stringify(resolved), "hunter2")
    assert.match(QueueSetting.labelOf(Redacted.make(url)), /^(db:5432|\[::1\]|\/run\/postgresql)\/jobs$/)
  })

  it("says that several hosts are not supported", () => {
    assert.include(
      Result.getOrThrow(Result.flip(resolve("postgres://app:hunter2@a:5432,b:5432/jobs"))),
      "several hosts"
    )
  })

  it.each([
    "redis://app:hunter2@db",
    "app:hunter2@db/jobs",
    "postgres://app:hunter2#1@db/jobs",
    "postgres://app:12/hunter2@db/jobs",
    "postgres://app:12?hunter2@db/jobs"
  ])("rejects %s without quoting it", (url) => {
    const problem = Result.getOrThrow(Result.flip(resolve(url)))
    assert.include(problem, "--queue: expected")
    assert.notInclude(problem, "hunter2")
  })
})
