import { assert, describe, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as Fs from "node:fs"
import process from "node:process"
import * as NativeTarget from "../../src/os/NativeTarget.ts"

/** Builds a binary header with the given bytes at each offset. */
const head = (fields: ReadonlyArray<readonly [at: number, bytes: string]>, more = ""): Uint8Array => {
  const bytes = Buffer.alloc(200)
  for (const [at, hex] of fields) Buffer.from(hex, "hex").copy(bytes, at)
  return Buffer.concat([bytes, Buffer.from(more)])
}

describe("NativeTarget", () => {
  it("detects the current target from the Node executable", () => {
    assert.include(NativeTarget.of(Fs.readFileSync(process.execPath)), NativeTarget.own())
  })

  it("reads the targets of a native binary", () => {
    const x64 = [[0, "7f454c460201"], [18, "3e00"]] as const
    assert.deepStrictEqual(NativeTarget.of(head(x64, "libc.so.6")), ["linux-x64-glibc"])
    assert.deepStrictEqual(NativeTarget.of(head(x64, "libc.musl-x86_64.so.1")), ["linux-x64-musl"])
    assert.deepStrictEqual(NativeTarget.of(head(x64)), ["linux-x64-glibc", "linux-x64-musl"])
    assert.deepStrictEqual(NativeTarget.of(head([[0, "7f454c460202"], [18, "0016"]], "libc.so.6")), [
      "linux-s390x-glibc"
    ])
    assert.deepStrictEqual(NativeTarget.of(head([[0, "cffaedfe"], [4, "0c000001"]])), ["darwin-arm64"])
    assert.deepStrictEqual(
      NativeTarget.of(head([[0, "cafebabe"], [4, "00000002"], [8, "01000007"], [28, "0100000c"]])),
      ["darwin-x64", "darwin-arm64"]
    )
    assert.deepStrictEqual(NativeTarget.of(head([[0, "4d5a"], [60, "50"], [0x50, "504500006486"]])), ["win32-x64"])
  })

  it.prop("returns no targets for unrecognized bytes", [Schema.Uint8Array], ([bytes]) => {
    assert.isArray(NativeTarget.of(bytes))
    assert.deepStrictEqual(NativeTarget.of(Buffer.concat([Buffer.from("#!/bin/sh\n"), bytes])), [])
  })
})
