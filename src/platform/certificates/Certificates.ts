/** The service for TLS certificates. `CertificateStore` implements it, and is loaded on first use. */
import * as Context from "effect/Context"
import type * as Layer from "effect/Layer"
import * as Lazy from "../lazy/Lazy.ts"
import type * as CertificateStore from "./CertificateStore.ts"

export class Certificates
  extends Context.Service<Certificates, CertificateStore.CertificateStore>()("shoal/certificates/Certificates")
{}

const withCertificateStore = Lazy.fromImport(() => import("./CertificateStore.ts"))

export const layer = (
  options: CertificateStore.Options
): Layer.Layer<Certificates, never, CertificateStore.Dependencies> =>
  Lazy.layer(Certificates, withCertificateStore((_) => _.make(options)), (use) => ({
    list: use((_) => _.list),
    listWithoutOrders: use((_) => _.listWithoutOrders),
    add: (...args) => use((_) => _.add(...args)),
    remove: (...args) => use((_) => _.remove(...args)),
    renew: (...args) => use((_) => _.renew(...args))
  }))
