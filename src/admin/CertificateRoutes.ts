/** The admin routes for certificates. No response contains a private key. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as CertificateMetrics from "../certificates/CertificateMetrics.ts"
import type { CertificateError, Certificates } from "../certificates/Certificates.ts"
import * as CertificateSchemas from "../certificates/CertificateSchemas.ts"
import { AdminError, decodeBody, json } from "./AdminError.ts"
import { common, type Handlers, paginate } from "./AdminRouter.ts"
import { decodeSecretBody, ofKeyRequired } from "./SecretRoutes.ts"

const ofCertificate = ({ message: detail, reason }: CertificateError): AdminError =>
  reason === "no-certificate"
    ? new AdminError({ status: 404, component: "admin", reason: "no-certificate", retryable: false, detail })
    : new AdminError({ status: 409, component: "admin", reason: "not-renewable", retryable: false, detail })

const HostBody = Schema.fromJsonString(CertificateSchemas.Host)

const changeHost = (body: Uint8Array | undefined, status: number, change: Certificates["remove" | "renew"]) =>
  decodeBody(HostBody, body, `{ "host": "shop.example.com" }`).pipe(
    Effect.flatMap(({ host }) => change(host)),
    Effect.catchTag("CertificateError", ofCertificate),
    Effect.flatMap((host) => json(status, { host }))
  )

export const make = (certificates: Certificates): Handlers => {
  const { metrics } = common
  // The certificate gauges depend on the current time, so they are recomputed for each metrics scrape.
  const measure = Effect.flatMap(certificates.list, CertificateMetrics.update)
  return {
    "certificates.list": ({ query }) =>
      Effect.flatMap(certificates.list, (all) => paginate(query, all, ({ host }) => host, (page) => json(200, page))),
    "certificates.add": ({ body }) =>
      decodeSecretBody(CertificateSchemas.Add, body, `{ "chain": "PEM", "key": "PEM" }`).pipe(
        Effect.flatMap(certificates.add),
        Effect.catchTag("KeyRequired", ofKeyRequired),
        Effect.flatMap((added) => json(200, added))
      ),
    "certificates.remove": ({ body }) => changeHost(body, 200, certificates.remove),
    "certificates.renew": ({ body }) => changeHost(body, 202, certificates.renew),
    metrics: metrics && ((request) => Effect.andThen(measure, metrics(request)))
  }
}
