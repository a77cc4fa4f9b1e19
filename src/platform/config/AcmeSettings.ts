/** Parses the settings for automatic certificates. PURE. */
import * as Result from "effect/Result"
import * as Endpoint from "../../library/settings/Endpoint.ts"
import { keyAdvice, type Parser } from "../../library/settings/Setting.ts"

export const defaultDirectory = "https://acme-v02.api.letsencrypt.org/directory"

export const email: Parser<string> = (text, { keyed }) => {
  if (!/^[^\s@,:<>?]{1,64}@[^\s@,:<>?]{1,253}$/.test(text)) {
    return Result.fail(`"${text}" is not a valid email address; use a value such as ops@example.com`)
  }
  return keyed === true
    ? Result.succeed(text)
    : Result.fail(`a cluster key is required to encrypt private keys; ${keyAdvice}`)
}

export const directory: Parser<string> = (text) => {
  const url = URL.parse(text)
  const isSecure = url?.protocol === "https:" || (url?.protocol === "http:" && Endpoint.isLoopback(url.hostname))
  return url !== null && isSecure && url.username + url.password === ""
    ? Result.succeed(url.href)
    : Result.fail(`expected an https:// URL without credentials, such as ${defaultDirectory}`)
}

export const ca: Parser<string> = (text, { textOf }) => {
  const pem = text.startsWith("-----") ? text : textOf?.(text)
  if (pem === undefined) return Result.fail(`cannot read ${text}; expected a PEM file of at most 64 KiB`)
  const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g)
  return blocks === null
    ? Result.fail("no certificate was found; expected a block that starts with -----BEGIN CERTIFICATE-----")
    : Result.succeed(blocks.join("\n").replace(/\s*[\r\n]\s*/g, "\n"))
}
