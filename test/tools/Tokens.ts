/** Finds a node's local token as the CLI does, so that tests can run nodes with their default settings. */
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Target from "../../src/contract/protocol/Target.ts"
import * as LocalToken from "../../src/platform/config/LocalToken.ts"
import { hangTimeoutMs } from "./Waiting.ts"

type Headers = Record<string, string>

/** Whether a request needs a token and has none. One that names a host is for a domain. */
export const isMissing = (path: string, headers: object = {}): boolean =>
  (path.startsWith("/system/") || Target.isRestricted(path)) &&
  !Object.keys(headers).some((name) => /^(?:authorization|x-shoal-token|host)$/i.test(name))

const toHeaders = (token: string | undefined): Headers =>
  token === undefined ? {} : { authorization: `Bearer ${token}` }

/** The headers for the node in `dataDir`, which are empty if it has no token. */
export const read = (dataDir: string): Headers => {
  const file = LocalToken.fileIn(dataDir)
  return toHeaders(Fs.existsSync(file) ? Fs.readFileSync(file, "utf8").trim() : undefined)
}

/** The headers for the node at `url`, which are empty if it offers no token. */
export const find = (url: string | URL): Promise<Headers> =>
  new Promise((resolve, reject) => {
    const options = {
      agent: false,
      headers: { "x-shoal-challenge": "test" },
      signal: AbortSignal.timeout(hangTimeoutMs)
    }
    Http.get(new URL("/system/token", url), options, (response) => {
      resolve(toHeaders(LocalToken.accept("test", response)))
      response.resume()
    }).on("error", reject)
  })

/** `fetch`, with the token of the node that it asks. */
export const fetch = async (
  url: string | URL,
  init: Omit<RequestInit, "headers"> & { headers?: Headers } = {}
): Promise<Response> => globalThis.fetch(url, { ...init, headers: { ...await find(url), ...init.headers } })
