export default {
  compatibilityDate: "2026-01-01",
  telemetry: false,
  css: ["~/style.css"],
  app: { head: { link: [{ rel: "icon", href: "/logo.svg" }] } }
}
