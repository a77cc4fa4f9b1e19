import { assert, describe, it } from "@effect/vitest"
import * as ProcessVariables from "../../src/contract/ProcessVariables.ts"

describe("ProcessVariables", () => {
  it("selects only variables that are read at process startup", () => {
    const late = {
      NODE_ENV: "production",
      NODE_TLS_REJECT_UNAUTHORIZED: "0",
      TZDATA: "x",
      HOMEPAGE: "x",
      LANGSMITH: "x"
    }
    assert.isUndefined(ProcessVariables.of(late))
    assert.deepStrictEqual(
      Object.entries(
        ProcessVariables.of({ ...late, UV_THREADPOOL_SIZE: "8", LC_ALL: "de_DE.UTF-8", TZ: "Asia/Tokyo" }) ?? {}
      ),
      [["LC_ALL", "de_DE.UTF-8"], ["TZ", "Asia/Tokyo"], ["UV_THREADPOOL_SIZE", "8"]]
    )
  })

  it("warns about unusable values and suggests a fix", () => {
    const problems: ReadonlyArray<readonly [env: Readonly<Record<string, string>>, problem: RegExp]> = [
      [{ TZ: "Asia/Tokio" }, /unknown time zone Asia\/Tokio/],
      [{ TZ: "asia/tokyo" }, /asia\/tokyo in TZ must be spelled Asia\/Tokyo/],
      [{ NODE_OPTIONS: "--max-old-space-size=4096" }, /--max-old-space-size in NODE_OPTIONS is ignored.*--memory/],
      [{ NODE_OPTIONS: "--no-warnings --require dd-trace/init" }, /--require in NODE_OPTIONS is ignored.*import/],
      [{ NODE_OPTIONS: "--max_old_space_size=1" }, /--max-old-space-size/],
      [{ NODE_OPTIONS: "--inspect-brk=9229" }, /--inspect-brk/],
      [{ NODE_EXTRA_CA_CERTS: "-----BEGIN CERTIFICATE-----\nMII" }, /path to a file/]
    ]
    for (const [env, problem] of problems) assert.match(ProcessVariables.warnings(env).join(), problem)
  })

  it("does not warn about valid values", () => {
    const zones = [
      "",
      "UTC",
      "Asia/Tokyo",
      "America/Port-au-Prince",
      "EST5EDT",
      "JST-9",
      ":Asia/Tokyo",
      "Etc/GMT-3",
      "Japan"
    ]
    for (const TZ of zones) assert.isEmpty(ProcessVariables.warnings({ TZ }), TZ)
    assert.isEmpty(ProcessVariables.warnings({
      NODE_OPTIONS: "--enable-source-maps --dns-result-order=ipv4first --use-system-ca",
      NODE_EXTRA_CA_CERTS: "/etc/ssl/own.pem"
    }))
    assert.isEmpty(ProcessVariables.warnings({}))
  })
})
