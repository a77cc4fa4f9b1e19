import app from "./hono.js"

await new Promise((resolve) => setTimeout(resolve, 4000))

export default app
