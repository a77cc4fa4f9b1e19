// server.js: an Express service that knows its cluster
import express from "express"
import { isLeader, leave, members } from "./cluster.ts"

const app = express()

app.get("/cluster", async (_request, response) => {
  response.json({ members: await members(), leader: await isLeader() })
})

const server = app.listen(process.env.PORT)

for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => server.close(leave))
