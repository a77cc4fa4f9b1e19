import node from "@astrojs/node"

export default {
  output: "server",
  adapter: node({ mode: "standalone" }),
  security: { allowedDomains: [{ hostname: "astro.localhost" }] }
}
