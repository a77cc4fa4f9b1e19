/** Tells whether Apache's `.htaccess` would turn visitors away from a file. PURE. */
import { escape as escapeRegExp } from "effect/RegExp"

const denial = /^\s*(?:deny from|require (?:all denied|valid-user|user|group|ip|host)\b)/im
const section = /<Files(Match|\s+~)?\s+"?(.*?)"?\s*>([^]*?)<\/Files(?:Match)?>/gi
/** A rule that follows a condition is for some visitors only, such as another site that links to an image. */
const forbidding =
  /(?<!RewriteCond .*\s+)^[ \t]*(?:RewriteRule\s+"?(\S+?)"?\s.*\[(?:.*,)?F\b|RedirectMatch\s+40[134]\s+"?([^\s"]+))/gim

/** A pattern that JavaScript cannot read may match anything. */
const matches = (pattern: string, text: string): boolean => {
  try {
    return new RegExp(pattern.replace("(?i)", ""), "i").test(text)
  } catch {
    return true
  }
}

const fromGlob = (glob: string): string => `^${escapeRegExp(glob).replaceAll("\\*", ".*").replaceAll("\\?", ".")}$`

/** `paths` are relative to the file's directory. */
export const protectsAny = (source: string, paths: ReadonlyArray<string>): boolean => {
  const text = source.replace(/\r\n?/g, "\n").replace(/^\s*#.*/gm, "")
  if (denial.test(text.replace(section, ""))) return paths.length > 0

  const names = [...text.matchAll(section)].filter(([, , , body = ""]) => denial.test(body))
    .map(([, isRegExp, pattern = ""]) => isRegExp === undefined ? fromGlob(pattern) : pattern)
  const rules = [...text.matchAll(forbidding)]
  return paths.some((path) =>
    names.some((pattern) => matches(pattern, path.replace(/.*\//, ""))) ||
    rules.some(([, relative, absolute = ""]) =>
      relative === undefined ? matches(absolute, `/${path}`) : matches(relative, path)
    )
  )
}
