/** Translates the redirects, rewrites, headers and routes in `vercel.json`. */
import * as ForcedRules from "../../bundler/site/ForcedRules.ts"
import type { Draft } from "./Draft.ts"
import type { Setting } from "./Setting.ts"
import { convert, type Pattern, toMatcher } from "./VercelPattern.ts"

export const routePathOf = (file: string): string =>
  `/${file}`.replace(/\.\w+$/, "").replace(/\/index$/, "").replace(/\[\[\.\.\.(.+?)\]\]/g, ":$1*")
    .replace(/\[\.\.\.(.+?)\]/g, ":$1+").replace(/\[(.+?)\]/g, ":$1") || "/"

/** Converts a destination. One that names a function's file becomes the function's path. */
const targetOf = (draft: Draft, destination: string, { groups }: Pattern, isRewrite: boolean): string => {
  const used = new Set<string>()
  const filled = destination.replace(/\$(\w+)|:([A-Za-z_]\w*)[*+]?/g, (whole, first?: string, second?: string) => {
    const placeholder = groups.get(first ?? second ?? "")
    if (placeholder !== undefined) used.add(placeholder)
    return placeholder ?? whole
  })
  if (/^https?:/.test(filled)) return filled
  const [path = "", query = ""] = filled.replace(/^\.?\/?/, "/").split(/\?(.*)/s)
  const route = draft.routes.find((each) =>
    [path, `${path}/`].includes(`/${each.file}`) || each.path === routePathOf(path.slice(1))
  )
  if (!isRewrite || route?.path === undefined) {
    // In `/api/$1.js`, the placeholder completes the name of a function's file.
    const folder = /^(\/[^:]*):.*\.[mc]?[jt]s$/.exec(path)?.[1]
    const isFunction = isRewrite && folder !== undefined &&
      draft.routes.some((each) => `/${each.file}`.startsWith(folder) && each.file?.endsWith(path.replace(/.*\./, ".")))
    return (isFunction ? path.replace(/\.\w+$/, "") : path) + (query === "" ? "" : `?${query}`)
  }
  // Vercel passes named parameters in the query, unless the destination uses one.
  const passed = used.size > 0 ? [] : [...groups].filter(([name]) => !/^\d+$/.test(name)).map((pair) => pair.join("="))
  const all = [query, ...passed].filter((each) => each !== "").join("&")
  const own = /^\/.*\[/.test(path)
    ? route.path.replace(/:([\w-]+)[*+]?/g, (_, name: string) => new URLSearchParams(all).get(name) ?? name)
    : route.path
  return all === "" ? own : `${own}?${all}`
}

const matcherOf = (rule: Setting): ForcedRules.Rule => {
  const source = rule.at("source").text()
  if (source !== undefined) return toMatcher(source)
  return { source: ForcedRules.fromRegExp(rule.at("src").text()?.replace(/^\^?(?:\\?\/)?/, "/?") ?? ".*") }
}

/** Returns the patterns of a rule, or leaves the rule out. `forced` is the target of a rule that precedes the files. */
const readRule = (draft: Draft, rule: Setting, kind: string, forced?: string): ReadonlyArray<Pattern> | undefined => {
  const text = rule.at("source").or(rule.at("src")).text() ?? ""
  const conditions = [rule.at("has"), rule.at("missing")].filter(({ isEmpty }) => !isEmpty).map(({ raw }) => raw)
  const subject = `the rule for ${text} in ${rule.source}`
  const leaveOut = (message: string): undefined => {
    if (forced !== undefined) {
      const target = /"host"/.test(JSON.stringify(conditions)) ? ForcedRules.withoutOrigin(forced) : forced
      const reason = `${subject} hides files, and is not supported`
      draft.forced.push({ ...matcherOf(rule), target, isConditional: conditions.length > 0, reason })
    }
    return draft.drop(rule, message)
  }

  if (conditions.length > 0) {
    // A condition on a cookie or a header is how a project keeps visitors out.
    if (kind !== "headers" && /"(?:cookie|header)"/.test(JSON.stringify(conditions))) {
      draft.restrict(matcherOf(rule), `${subject} depends on a cookie or a header, and may restrict access`)
    }
    return leaveOut(`the rule for ${text} is left out, because conditions are not supported`)
  }
  const general = kind === "rewrites" ? text.replace(/^\/(?::\w+)?\(\(\?!.*\)\.[*+]\)$/, "/(.*)") : text
  if (general !== text) {
    draft.note("changed", rule, `the rule for ${text} now applies to every path that has no file or route`)
  }
  const patterns = convert(general)
  return patterns.length > 0 ? patterns : leaveOut(`the rule for ${text} is left out: use :name and a final *`)
}

const addRoute = (draft: Draft, rule: Setting, force: string): void => {
  const { static: directory = "." } = draft.fields
  const status = rule.at("status").text() ?? "200"
  const headers = rule.at("headers").entries().map(([name, value]) => [name, value.text() ?? ""] as const)
  const location = headers.find(([name]) => /^location$/i.test(name))?.[1]
  const destination = location ?? rule.at("dest").or(rule.at("destination")).text()
  const target = destination ?? (status === "200" ? undefined : "/404.html")
  const isRefusal = /^40[134]$/.test(status) && force !== ""
  const patterns = readRule(draft, rule, "routes", force === "" || isRefusal ? undefined : target)
  if (isRefusal && (patterns === undefined || status !== "404")) {
    return draft.restrict(
      matcherOf(rule),
      `the rule for ${rule.at("src").text()} in ${rule.source} refuses requests, and is not supported`,
      rule
    )
  }
  if (patterns === undefined) return
  for (const { path } of patterns.filter(({ isCovered }) => !isCovered)) {
    for (const [name, value] of headers) if (!/^location$/i.test(name)) draft.header(rule, path, name, value)
  }
  const methods = rule.at("methods")
  if (methods.exists) {
    draft.drop(methods, `the rule for ${patterns.at(-1)?.path} now applies to every method`, "changed")
  }
  if (target === undefined) return void rule.at("continue").flag()
  for (const pattern of patterns) {
    const path = targetOf(draft, target, pattern, location === undefined)
    // With `builds`, a destination names a file by its path in the project.
    const local = path.startsWith(`/${directory}/`) ? path.slice(directory.length + 1) : path
    draft.redirect(rule, `${pattern.path} ${local} ${status}${force}`)
  }
}

export const add = (draft: Draft, config: Setting): void => {
  for (const rule of config.at("headers").list()) {
    for (const { isCovered, path } of readRule(draft, rule, "headers") ?? []) {
      for (const each of isCovered ? [] : rule.at("headers").list()) {
        draft.header(rule, path, each.at("key").text() ?? "", each.at("value").text() ?? "")
      }
    }
  }
  for (const kind of ["redirects", "rewrites"]) {
    for (const rule of config.at(kind).list()) {
      const isRewrite = kind === "rewrites"
      const status = isRewrite
        ? "200"
        : `${rule.at("statusCode").text() ?? (rule.at("permanent").flag() === false ? 307 : 308)}!`
      const forced = isRewrite ? undefined : rule.at("destination").text() ?? ""
      for (const pattern of readRule(draft, rule, kind, forced) ?? []) {
        draft.redirect(
          rule,
          `${pattern.path} ${targetOf(draft, rule.at("destination").text() ?? "", pattern, isRewrite)} ${status}`
        )
      }
    }
  }
  // The older `routes` apply before the files and functions, until `"handle": "filesystem"`.
  let force = "!"
  for (const rule of config.at("routes").list()) {
    if (!rule.at("handle").exists) addRoute(draft, rule, force)
    else force = ""
    rule.at("handle").is("filesystem")
  }
}
