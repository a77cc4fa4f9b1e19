/** Records in the volume which stores have data, so that a renamed store never starts empty unnoticed. The record is in
 * every snapshot, so the check also holds after a rollback, a restore or the function's removal. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import { dataPath } from "../../../contract/protocol/WorkerdLink.ts"
import { kinds, type Plan, type Store } from "../Config.ts"

export interface History {
  readonly stores: ReadonlyArray<Store & { readonly isRetired: boolean }>
  /** Identifies the migrations that were last applied. */
  readonly migrations?: string
}

const file = `${dataPath}/stores.json`

export const read = (): History => Fs.existsSync(file) ? JSON.parse(Fs.readFileSync(file, "utf8")) : { stores: [] }

/** Replaces a file with another that is already on disk. */
export const replace = (from: string, to: string): void => {
  Fs.renameSync(from, to)
  const directory = Fs.openSync(Path.dirname(to), "r")
  Fs.fsyncSync(directory)
  Fs.closeSync(directory)
}

/** Writes only a change, so that the app can start on a full disk. */
export const write = (history: History): void => {
  const text = JSON.stringify(history)
  if (text === JSON.stringify(read())) return
  Fs.writeFileSync(`${file}.tmp`, text, { flush: true })
  replace(`${file}.tmp`, file)
}

const isAmong = (stores: ReadonlyArray<Store>, { kind, name }: Store): boolean =>
  stores.some((each) => each.kind === kind && each.name === name)

/** Adds a version's stores. Throws if one is new while another of its kind has been left behind. */
export const extend = (
  known: History["stores"],
  { retired, stores }: Pick<Plan, "retired" | "stores">
): History["stores"] => {
  const unused = known.filter((each) => !isAmong(stores, each))
    .map((each) => ({ ...each, isRetired: each.isRetired || retired.includes(each.name) }))
  for (const { kind, name } of stores.filter((each) => !isAmong(known, each))) {
    const old = unused.find((each) => each.kind === kind && !each.isRetired)?.name
    if (old === undefined) continue
    throw new Error(
      `the ${kinds[kind]} ${name} would start empty, and this version does not use ${old}. To keep that data, add ` +
        `"renamed": ${JSON.stringify({ [name]: old })} to "workerd" in function.json. To start empty, add ` +
        `"retired": ${JSON.stringify([old])}`
    )
  }
  return [...unused, ...stores.map((each) => ({ ...each, isRetired: false }))]
}
