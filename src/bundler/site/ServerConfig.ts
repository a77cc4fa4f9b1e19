/** Tells whether another web server's configuration may keep visitors from a file. Anything in it that is not known to
 * be harmless may. PURE. */
import { escape as escapeRegExp } from "effect/RegExp"
import * as Schema from "effect/Schema"
import * as SiteIndex from "../../contract/SiteIndex.ts"

/** Matches the configuration files in the root of a site. No visitor needs them. */
export const fileName = /^(?:nginx\.conf|Caddyfile|staticwebapp\.config\.json|[wW]eb\.config)$/

const withoutComments = (text: string): string => text.replace(/(?<=^|\s)#.*/gm, "")

const nginxDirective =
  /^(?:(?:http|events|server|location|if|listen|root|index|user|pid|daemon|use|multi_accept|sendfile|expires|etag|charset|autoindex|add_header|error_page|default_type|http2|upstream|\w+_log|\w+_in_redirect|absolute_redirect|\w+_temp_path|\w+_timeout|(?:server|worker|tcp|keepalive|client|types|log|gzip|brotli|open_file|proxy)\w*|ssl_(?!verify|client)\w+)(?: |$)|include \S*mime\.types$|try_files \$uri|return 30\d \S*\$request_uri$|allow all$|auth_basic off$)/
/** Blocks that hold no directives, or that apply only to dotfiles, error pages and health checks. */
const nginxBlock =
  /\b(?:types|map\s[^{};]*|location\s+(?:~\*?\s+\/\\\.(?:ht|git|\(\?!well-known\)(?:\.\*)?)?|(?:=\s*)?\/(?:[45]\d[\dx]\.html|healthz?)))\s*\{[^{}]*\}/g

export const nginxRestricts = (text: string): boolean =>
  withoutComments(text.replace(/"[^"\n]*"|'[^'\n]*'/g, `""`)).replace(nginxBlock, "").split(/[;{}]/)
    .map((statement) => statement.trim().replace(/\s+/g, " "))
    .some((statement) => statement !== "" && !nginxDirective.test(statement))

const caddyDirective =
  /^(?:(?:root|file_server|precompressed|encode|gzip|zstd|header|log|tls|handle|route|reverse_proxy|header_up|header_down|email|admin|auto_https|persist_config|@\S+)(?: |$)|try_files \{path\}|redir \S*\{uri\}(?: \w+)?$|[{}]$)/
/** Blocks that hold no directives, or that apply only to errors. */
const caddyBlock = /^[ \t]*(?:header|log|handle_errors|@\S+)(?:[ \t].*)?[ \t]\{[ \t]*\n(?:[^{}]|\{[^\s{}]+\})*\}/gm
/** A site's addresses, or the name of a snippet. */
const caddyAddress = /^(?:(?:\S*[.:$]\S*|localhost,?|\(\S+\))(?: |$))+\{?$/

export const caddyRestricts = (text: string): boolean =>
  withoutComments(text.replaceAll("\r", "")).replace(caddyBlock, "").split("\n")
    .map((line) => line.trim().replace(/\s+/g, " "))
    .some((line) => line !== "" && !caddyDirective.test(line) && !caddyAddress.test(line))

const azureField =
  /^(?:\$schema|routes|navigationFallback|responseOverrides|globalHeaders|mimeTypes|trailingSlash|platform|auth)$/

const AzureRoute = Schema.Struct({
  route: Schema.String,
  allowedRoles: Schema.optionalKey(Schema.Array(Schema.String)),
  rewrite: Schema.optionalKey(Schema.String),
  redirect: Schema.optionalKey(Schema.String)
})
const isAzureSettings = Schema.is(Schema.Struct({ routes: Schema.optionalKey(Schema.Array(AzureRoute)) }))

const routeRestricts = (rule: typeof AzureRoute.Type, paths: ReadonlyArray<string>): boolean => {
  if (rule.allowedRoles?.includes("anonymous") === false) return true
  if (Object.keys(rule).every((key) => /^(?:route|methods|headers|allowedRoles)$/.test(key))) return false

  const source = escapeRegExp(rule.route.replace(/^\/?/, "/")).replaceAll("\\*", ".*")
    .replace(/\\\{(.*?)\\\}/g, (_, choices: string) => `(?:${choices.replaceAll(",", "|")})`)
  const pattern = new RegExp(`^${source}$`, "i")
  const target = rule.rewrite ?? rule.redirect ?? ""
  return paths.map((path) => SiteIndex.urlsOf(`/${path}`))
    .some((urls) => urls.some((url) => pattern.test(url)) && !urls.includes(target))
}

/** `settings` is the content of `staticwebapp.config.json`, and `paths` are the published files. */
export const azureRestricts = (settings: unknown, paths: ReadonlyArray<string>): boolean =>
  !isAzureSettings(settings) || Object.keys(settings).some((key) => !azureField.test(key)) ||
  settings.routes?.some((rule) => routeRestricts(rule, paths)) === true
