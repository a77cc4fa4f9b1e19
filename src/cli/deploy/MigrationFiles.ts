/** Adds a function's migrations to its bundle, so that they stay with the version. */
import * as Effect from "effect/Effect"
import * as AssetPack from "../../bundler/AssetPack.ts"
import { codeName } from "../../bundler/Packer.ts"
import type { Options } from "../../contract/options/Options.ts"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import { plansFile } from "../../contract/protocol/SqlLink.ts"
import * as SystemError from "../../os/SystemError.ts"
import type * as FunctionJson from "../../platform/declaration/FunctionJson.ts"
import * as Migrations from "../../platform/declaration/Migrations.ts"
import * as Plans from "../../sdk/sql/Plans.ts"
import { CommandError } from "../Failure.ts"
import type { Bundled } from "../Session.ts"

interface Source {
  readonly directory: string
  readonly options: Options
  readonly fields: FunctionJson.Decoded
  readonly choices: Plans.Choices
  /** Whether the same command may deploy other functions, to which a choice could refer. */
  readonly isInProject: boolean
}

type Added = Pick<Bundled, "assets"> & { readonly inputs: ReadonlyArray<string>; readonly plans?: Plans.Plans }

const add = ({ assets, code }: Pick<Bundled, "assets" | "code">, source: Source): Added => {
  const { choices, directory, fields, isInProject, options } = source
  const bindings = KvNames.databasesOf({ name: "function", options }).map(([binding]) => binding)
  const { inputs, plans } = Migrations.read(directory, bindings, fields.migrations)
  if (Object.keys(plans).length === 0) return { inputs }

  const unknown = isInProject ? undefined : Plans.findUnknown(plans, choices)
  if (unknown !== undefined) throw new Error(`--mark-applied: there is no migration ${unknown}. Give its file name`)

  const recipe = assets?.recipe ??
    { source: directory, entry: codeName, files: [{ path: codeName, bytes: code, executable: false }] }
  const chosen = Plans.choose(plans, choices)
  const file = { path: plansFile, bytes: Buffer.from(JSON.stringify(chosen)), executable: false }
  return { inputs, plans: chosen, assets: AssetPack.pack({ ...recipe, files: [...recipe.files, file] }) }
}

export const attach = (bundled: Pick<Bundled, "assets" | "code">, source: Source): Effect.Effect<Added, CommandError> =>
  Effect.try({
    try: () => add(bundled, source),
    catch: (cause) => new CommandError({ message: SystemError.messageOf(cause), reason: "not-bundled" })
  })
