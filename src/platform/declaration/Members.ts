/** Lists the functions at a path, which may be a project, one of its functions, or a function on its own. */
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Entry from "../../bundler/Entry.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as Project from "./Project.ts"
import * as SettingsFile from "./SettingsFile.ts"

export type Member = Pick<Project.Member, "declared" | "directory" | "name" | "path" | "settings">

const readAlone = (path: string): Member => {
  if (!Fs.existsSync(path)) throw new Error(`${path} does not exist`)
  const directory = Project.settingsDirectoryOf(path)
  const found = directory === undefined ? undefined : SettingsFile.read(Path.join(directory, "function.json"))
  const source = found ?? { file: path, text: "{}" }

  const declared = SettingsFile.decode(source, SettingsFile.parse(source), false)
  const name = declared.base.name ?? Entry.nameOf(path)
  return {
    name,
    path,
    directory: directory ?? Path.dirname(path),
    settings: declared.base,
    declared
  }
}

export const list = Effect.fnUntraced(
  function*(path: string): Effect.fn.Return<ReadonlyArray<Member>, SettingsFile.DeclarationError> {
    if (Project.isAt(path)) return (yield* Project.load(path)).functions

    const alone = Effect.try({
      try: () => readAlone(path),
      catch: (cause) => new SettingsFile.DeclarationError({ message: SystemError.messageOf(cause) })
    })
    return [(yield* Project.findMember(path)) ?? (yield* alone)]
  }
)

/** Names the variables that a function's secrets set. */
export const secretVariables = ({ secrets = [] }: Member["settings"]): ReadonlyArray<string> =>
  secrets.map((reference) => reference.replace(/=@.*/s, ""))
