// An Express 5 app with sessions and a rate limit. It needs the packages express and express-session.
import express from "express"
import session from "express-session"
import { Kv } from "shoal/kv"
import { limit } from "./limit.js"
import { makeStore } from "./store.js"

const app = express()
app.use(session({
  store: makeStore(Kv.open("SESSIONS")),
  secret: process.env.SESSION_SECRET,
  cookie: { maxAge: 3_600_000 },
  rolling: true,
  resave: false,
  saveUninitialized: false
}))

app.post("/login", limit(Kv.open("LIMITS"), { max: 10, seconds: 60 }), (req, res) => {
  req.session.visits = 0
  res.sendStatus(204)
})
app.use((req, res, next) => req.session.visits === undefined ? res.sendStatus(401) : next())
app.get("/visits", (req, res) => res.json(req.session.visits))
app.post("/visits", (req, res) => res.json(++req.session.visits))
app.post("/logout", (req, res, next) => req.session.destroy((error) => error ? next(error) : res.sendStatus(204)))

export default app
