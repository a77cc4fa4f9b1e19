/** Creates self-signed certificates with the `openssl` command. */
import { execFileSync } from "node:child_process"

export interface SelfSigned {
  readonly cert: string
  readonly key: string
}

export const make = (hosts: ReadonlyArray<string>): SelfSigned => {
  const pem = execFileSync("openssl", [
    ..."req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -subj /CN=test -keyout -".split(" "),
    "-addext",
    `subjectAltName=${hosts.map((host) => `DNS:${host}`).join(",")}`
  ], { encoding: "utf8", stdio: "pipe" })
  const at = pem.indexOf("-----BEGIN CERTIFICATE")
  return { key: pem.slice(0, at), cert: pem.slice(at) }
}
