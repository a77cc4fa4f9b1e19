import express from "express"

export default express().get("/", (_, response) => response.sendFile(`${import.meta.dirname}/page.html`))
