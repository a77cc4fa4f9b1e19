/** Ranks, merges and formats what a translation could not carry over. */
import type { Leftover } from "./Setting.ts"

/** In order of importance. A deploy repeats the `broken` notes. */
const headings = {
  broken: "Will not work",
  todo: "Before you deploy",
  changed: "Works differently",
  unapplied: "Not applied",
  ignored: "Ignored"
}

export type Level = keyof typeof headings

export interface Note {
  readonly level: Level
  /** The file, and the entry in it. */
  readonly source: string
  readonly message: string
}

const levels = Object.keys(headings)

/** Without these settings, a handler gets requests that were never checked, or lacks its code, files or network. */
const serious = /\.(?:request(?:Model|Parameters)?|Models|usagePlan|layers|fileSystemConfigs?|vpc(?:Config)?)\b/i

/** The settings of an API or a domain that change neither its callers nor its responses. */
const harmless =
  /(?:^|\.)(?:(?:access)?log(?:s|ging\w*|Settings?)|(?:detailed)?metrics\w*|tracing\w*|dataTraceEnabled|\w*tags|description|summary|minimumCompressionSize|certificate(?:Arn|Name)|\w*route53\w*|failOnWarnings|alwaysDeploy|shouldStartNameWithService)(?:\.|$)/i

const maxPaths = 200

/** The remedy for a function that cannot have a route. */
export const asServer = `Run it as a server that listens on $PORT, with a Procfile or "command" in function.json`

const levelOf = ({ guarded, path, reason }: Leftover): Level =>
  reason !== undefined
    ? "ignored"
    : serious.test(path) || (guarded !== undefined && !harmless.test(guarded))
    ? "broken"
    : "unapplied"

/** Lists each setting by its path. Those with the same name, or the same reason, share a note. */
export const ofLeftovers = (leftovers: ReadonlyArray<Leftover>): ReadonlyArray<Note> =>
  [...Map.groupBy(leftovers, (each) => [each.file, levelOf(each), each.reason ?? each.key].join("\0")).values()]
    .flatMap((group) =>
      group.slice(0, 1).map((first): Note => {
        const more = group.length > maxPaths ? " and others" : ""
        const paths = group.slice(0, maxPaths).map(({ path }) => path).join(", ") + more
        const outcome = first.reason === undefined
          ? `${group.length === 1 ? "is" : "are"} not applied`
          : `(${first.reason})`
        return { level: levelOf(first), source: first.file, message: `${paths} ${outcome}` }
      })
    )

/** Names a file only once for the sources that follow each other in it. */
const joinSources = (sources: ReadonlyArray<string>): string =>
  sources.map((source, at) => {
    const file = /^.*?: /.exec(source)?.[0]
    return file !== undefined && sources[at - 1]?.startsWith(file) === true ? source.slice(file.length) : source
  }).join(", ")

/** Puts the most important notes first, and merges those that have the same message. */
export const rank = (notes: ReadonlyArray<Note>): ReadonlyArray<Note> =>
  [...Map.groupBy(notes, ({ level, message }) => `${level} ${message}`).values()]
    .flatMap((group) =>
      group.slice(0, 1).map((first) => ({ ...first, source: joinSources([...new Set(group.map((_) => _.source))]) }))
    )
    .sort((a, b) => levels.indexOf(a.level) - levels.indexOf(b.level))

export const lineOf = ({ message, source }: Note): string =>
  `${source}: ${message}`.replace(/\p{Cc}|\p{Zl}|\p{Zp}/gu, " ")

/** Formats ranked notes as one section for each level. */
export const sectionsOf = (notes: ReadonlyArray<Note>, bullet: string): ReadonlyArray<string> =>
  Array.from(
    Map.groupBy(notes, ({ level }) => level),
    ([level, group]) => [`${headings[level]}:`, ...group.map((note) => bullet + lineOf(note))].join("\n")
  )
