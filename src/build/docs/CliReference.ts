/** Renders the CLI reference from the commands' help, and prints each flag once.
 *
 * A flag that several commands declare with the same name and description moves to a shared section. Each command
 * links to the sections that it uses, and says which of their flags it takes. */
import { settings } from "../../platform/config/SettingTable.ts"
import type { CommandHelp } from "./CommandHelp.ts"
import { block, code, table } from "./Markdown.ts"

interface Flag {
  /** Such as `--follow`. */
  readonly name: string
  /** Such as `--follow, -f` or `--port PORT`. */
  readonly label: string
  readonly description: string
  /** The help's heading above the flag. */
  readonly heading: string
}

interface Section {
  readonly title: string
  readonly link: string
  readonly flags: ReadonlyArray<Flag>
}

/** Each section takes the repeated flags of these commands, except those of an earlier section. */
const sources: Readonly<Record<string, ReadonlyArray<string>>> = {
  Output: ["logout"],
  Connection: ["ui"],
  Project: ["remove"],
  SQL: ["sql import"],
  Function: ["update"],
  Job: ["jobs list", "jobs release"],
  Workflow: ["workflows show"],
  Node: ["up"],
  Machine: ["machine add", "machine set", "status"],
  Bucket: ["offsite list"],
  Backup: ["backup"]
}

/** A longer section keeps the help's headings. */
const maxTableRows = 12

/** Matches a flag in the help, with the lines that its description wraps onto. */
const flagPattern = /\n {2}(--\S+(?: \S+)*)((?: {2}.*)?(?:\n {3}.*)*)/g

const identify = (label: string, description: string): string => `${label} ${description}`.replace(/\s+/g, " ")

const idOf = ({ description, label }: Flag): string => identify(label, description)

const paragraphsOf = (help: CommandHelp): ReadonlyArray<string> => help.text.split("\n\n")

const flagsOf = (help: CommandHelp): ReadonlyArray<Flag> =>
  paragraphsOf(help).flatMap((paragraph) =>
    Array.from(paragraph.matchAll(flagPattern), ([, label = "", description = ""]) => ({
      name: label.replace(/[, ].*/, ""),
      label,
      description: description.replace(/\s+/g, " ").trim(),
      heading: paragraph.slice(0, paragraph.indexOf("\n"))
    }))
  )

/** Returns the node settings, which have their own page, and the sections of this one. */
const share = (helps: ReadonlyArray<CommandHelp>): { settings: Section; local: ReadonlyArray<Section> } => {
  const flagsOfCommand = (command: string): ReadonlyArray<Flag> => {
    const help = helps.find((each) => each.command === `shoal ${command}`)
    if (help === undefined) throw new Error(`a shared section names the unknown command "shoal ${command}"`)
    return flagsOf(help)
  }

  const all = helps.flatMap(flagsOf)
  const unclaimed = new Set([...Map.groupBy(all, idOf)].flatMap(([id, uses]) => uses.length > 1 ? [id] : []))
  const claim = (title: string, candidates: ReadonlyArray<Flag>): Section => {
    const flags = candidates.filter((flag) => unclaimed.delete(idOf(flag)))
    if (new Set(flags.map(({ name }) => name)).size < flags.length) {
      throw new Error(`two of the "${title}" flags have the same name; add a section for one of them`)
    }
    return { title, link: `#${title.toLowerCase()}-flags`, flags }
  }

  const settingNames = new Set(Object.values(settings).map(({ flag }) => `--${flag}`))
  const settingFlags = flagsOfCommand("up").filter(({ name }) => settingNames.has(name))
  for (const flag of settingFlags) unclaimed.delete(idOf(flag))

  const named = Object.entries(sources).map(([title, commands]) => claim(title, commands.flatMap(flagsOfCommand)))
  return {
    settings: { title: "Node settings", link: "configuration.md#node-settings", flags: settingFlags },
    local: [...named, claim("Other", all)].filter(({ flags }) => flags.length > 0)
  }
}

/** Links to a section, and names the flags that the command takes or those that it lacks, whichever are fewer. */
const renderLink = (section: Section, own: ReadonlySet<string>): ReadonlyArray<string> => {
  const taken = section.flags.filter((flag) => own.has(idOf(flag)))
  const lacking = section.flags.filter((flag) => !own.has(idOf(flag)))
  if (taken.length === 0) return []

  const link = `[${section.title}](${section.link})`
  if (lacking.length === 0) return [link]

  const [word, flags] = lacking.length < taken.length ? ["except", lacking] : ["only", taken]
  return [`${link} (${word} ${flags.map(({ name }) => code(name)).join(", ")})`]
}

const renderCommand = (help: CommandHelp, sections: ReadonlyArray<Section>): string => {
  const shared = new Set(sections.flatMap(({ flags }) => flags.map(idOf)))
  const paragraphs = paragraphsOf(help).flatMap((paragraph) => {
    const rest = paragraph.replace(
      flagPattern,
      (lines, label: string, description: string) => shared.has(identify(label, description)) ? "" : lines
    )
    const isEmptied = rest !== paragraph && !rest.includes("\n")
    return isEmptied ? [] : [rest]
  })

  const own = new Set(flagsOf(help).map(idOf))
  const links = sections.flatMap((section) => renderLink(section, own))
  return [`## ${help.command}`, block("text", paragraphs.join("\n\n")), `Shared flags: ${links.join(" · ")}`]
    .join("\n\n")
}

const renderTable = (flags: ReadonlyArray<Flag>): string =>
  table(["Flag", "Description"], flags.map(({ description, label }) => [code(label), description]))

const sentenceCase = (heading: string): string =>
  (heading.charAt(0) + heading.slice(1).toLowerCase()).replace(/websockets/i, "WebSockets")

const renderSection = ({ flags, title }: Section): string => {
  const tables = flags.length <= maxTableRows
    ? [renderTable(flags)]
    : [...Map.groupBy(flags, ({ heading }) => heading)]
      .map(([heading, group]) => `#### ${sentenceCase(heading)}\n\n${renderTable(group)}`)
  return [`### ${title} flags`, ...tables].join("\n\n")
}

export const render = (helps: ReadonlyArray<CommandHelp>): string => {
  const shared = share(helps)
  // A command's most specific flags come first.
  const sections = [shared.settings, ...shared.local.toReversed()]
  const commands = helps.map((help) => renderCommand(help, sections))
  return [...commands, "## Shared flags", ...shared.local.map(renderSection)].join("\n\n")
}
