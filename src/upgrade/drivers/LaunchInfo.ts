/** What a node that was launched to take the place of another one knows of that: its environment says it, or names a file that does.
 *
 * Boundary: written by one release and read by another: fields are only added, and both sides ignore those they do not know. */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Fs from "node:fs"
import * as Path from "node:path"
import type process from "node:process"

const Installed = Schema.Struct({ version: Schema.String, entry: Schema.String })

/** A node as somebody started it, and will start it again: its successors are found from here. */
export const Home = Schema.Struct({
  name: Schema.String,
  dataDir: Schema.String,
  /** those of the command, without keys */
  args: Schema.Array(Schema.String),
  /** the program that somebody installed on this machine */
  installed: Installed,
  /** The configured cluster ports. Absent after a launch by 0.2.0. */
  ports: Schema.optionalKey(Schema.Struct({ bind: Schema.Int, rpc: Schema.Int, data: Schema.Int })),
  /** opens its page, also after it was replaced */
  pageToken: Schema.optionalKey(Schema.String)
})
export type Home = typeof Home.Type

export const LaunchInfo = Schema.Struct({
  id: Schema.String,
  /** the node whose place it takes */
  replaces: Schema.String,
  /** absent where the node has a machine or a container of its own, with settings of its own */
  home: Schema.optionalKey(Home),
  /** its own name, where its settings cannot know it */
  name: Schema.optionalKey(Schema.String),
  /** the program that somebody installed, where its home does not say it */
  installed: Schema.optionalKey(Installed),
  /** the socket on which clients reach that node */
  socket: Schema.optionalKey(Schema.Finite),
  /** it runs in the process of that node */
  isInPlace: Schema.optionalKey(Schema.Boolean)
})
export type LaunchInfo = typeof LaunchInfo.Type

export const variable = "SHOAL_LAUNCH"

const isText = (given: string): boolean => given.startsWith("{")

const decode = Schema.decodeUnknownOption(Schema.fromJsonString(LaunchInfo))

/** Undefined for a node that somebody started. The variable is taken away: it is not for processes that this one starts. */
export const take = (env: typeof process.env): LaunchInfo | undefined => {
  const given = env[variable]
  if (given === undefined) return undefined
  Reflect.deleteProperty(env, variable)
  return read(given)
}

/** Decodes a launch from JSON text, or from the file at that path. */
export const read = (given: string): LaunchInfo | undefined => {
  try {
    return Option.getOrUndefined(decode(isText(given) ? given : Fs.readFileSync(given, "utf8")))
  } catch {
    return undefined
  }
}

const lastWords = "words"

/** Leaves the reason for its end to whoever launched it. */
export const tellEnd = (file: string | undefined, words: string): void => {
  if (file === undefined || isText(file)) return
  try {
    Fs.writeFileSync(Path.join(Path.dirname(file), lastWords), words.slice(0, 2000))
  } catch {
    // it stands in the log as well
  }
}

/** Of the launch in this folder. */
export const wordsOf = (folder: string): string | undefined => {
  try {
    return Fs.readFileSync(Path.join(folder, lastWords), "utf8").trim() || undefined
  } catch {
    return undefined
  }
}
