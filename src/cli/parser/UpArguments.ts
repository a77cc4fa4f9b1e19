/** A fast parser for simple `shoal up` command lines. Loading the full parser in `Root` slows node startup noticeably,
 * so it is only used for unusual input, such as --help, an unknown flag or a missing value. */
import { settings } from "../../platform/config/SettingTable.ts"
import type { UpFlags } from "../commands/Up.ts"
import * as KeyOption from "../input/KeyOption.ts"

const toggles: ReadonlySet<string> = new Set(["json", "die-with-parent"])

const valued = new Map(
  Object.entries<{ readonly flag: string; readonly separator?: string | undefined }>({
    ...settings,
    key: KeyOption.key,
    keyFile: KeyOption.keyFile,
    config: { flag: "config" }
  }).map(([key, { flag, separator }]) => [flag, { key, isRepeated: separator !== undefined }])
)

const repeated = [...valued.values()].filter(({ isRepeated }) => isRepeated)

/** Returns undefined if the full parser is needed. */
export const read = ([command, ...args]: ReadonlyArray<string>): UpFlags | undefined => {
  if (command !== "up") return undefined
  const on = new Set<string>()
  const values = new Map<string, string>()
  const lists = new Map(repeated.map(({ key }) => [key, [] as Array<string>]))
  for (let i = 0; i < args.length; i++) {
    const [, flag = "", inline] = /^--([a-z-]+)(?:=(.*))?$/s.exec(args[i] ?? "") ?? []
    if (toggles.has(flag) && inline === undefined && !on.has(flag)) {
      on.add(flag)
      continue
    }
    const known = valued.get(flag)
    const value = inline ?? args[++i] ?? ""
    if (known === undefined || value === "" || value.startsWith("-")) return undefined
    const list = lists.get(known.key)
    if (list !== undefined) list.push(value)
    else if (values.has(known.key)) return undefined
    else values.set(known.key, value)
  }
  return {
    key: values.get("key"),
    keyFile: values.get("keyFile"),
    config: values.get("config"),
    ...Object.fromEntries([...values, ...lists]),
    json: on.has("json"),
    dieWithParent: on.has("die-with-parent")
  }
}
