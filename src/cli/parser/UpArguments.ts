/** A fast parser for simple `shoal up` command lines. Loading the full parser in `Root` slows node startup noticeably,
 * so it is only used for unusual input, such as --help, an unknown flag or a missing value. */
import * as Option from "effect/Option"
import { parseArgs } from "node:util"
import { settings } from "../../platform/config/SettingTable.ts"
import type { UpFlags } from "../commands/Up.ts"
import * as KeyOption from "../input/KeyOption.ts"

const valued = Object.entries<{ readonly flag: string; readonly separator?: string | undefined }>({
  ...settings,
  key: KeyOption.key,
  keyFile: KeyOption.keyFile,
  config: { flag: "config" }
})

// Every flag may repeat here, so that `read` can leave a forbidden repetition to the full parser.
const toggle = { type: "boolean", multiple: true } as const
const text = { type: "string", multiple: true } as const
const options: Readonly<Record<string, typeof text | typeof toggle>> = {
  ...Object.fromEntries(valued.map(([, { flag }]) => [flag, text])),
  json: toggle,
  "die-with-parent": toggle
}

const repeatable = new Set(valued.flatMap(([, { flag, separator }]) => separator === undefined ? [] : flag))

/** The full parser explains every error. */
const parse = Option.liftThrowable((args: Array<string>) => parseArgs({ args, options }).values)

const isSimple = (flag: string, given: ReadonlyArray<string | boolean>): boolean =>
  (given.length === 1 || repeatable.has(flag)) && given.every((value) => /^[^-]/.test(String(value)))

/** Returns undefined if the full parser is needed. */
export const read = ([command, ...args]: ReadonlyArray<string>): UpFlags | undefined => {
  const values = command === "up" && !args.includes("--") ? Option.getOrUndefined(parse(args)) : undefined
  if (values === undefined || !Object.entries(values).every(([flag, given = []]) => isSimple(flag, given))) {
    return undefined
  }

  const flags = valued.flatMap(([key, { flag }]) => {
    const given = values[flag]?.map(String) ?? []
    return repeatable.has(flag) ? [[key, given]] : given.map((value) => [key, value])
  })
  return {
    key: undefined,
    keyFile: undefined,
    config: undefined,
    ...Object.fromEntries(flags),
    json: "json" in values,
    dieWithParent: "die-with-parent" in values
  }
}
