import "./style.css"

const showHome = () => {
  document.body.innerHTML = `<h1>Home</h1><img src="/logo.svg" alt="Logo">
    <button>Clicks: 0</button><a href="/account">Account</a>`
  let clicks = 0
  document.querySelector("button").onclick = ({ target }) => target.textContent = `Clicks: ${++clicks}`
  document.querySelector("a").onclick = (event) => {
    event.preventDefault()
    history.pushState(null, "", event.target.href)
    void route()
  }
}

const showAccount = async () => {
  const { name } = await (await fetch("/api/session")).json()
  document.body.innerHTML = `<form method="post" action="/api/session">
    <h1></h1><input name="name"><button>Sign in</button></form>`
  document.querySelector("h1").textContent = `Hello, ${name}`
}

const route = () => location.pathname === "/account" ? showAccount() : showHome()

addEventListener("popstate", route)
void route()
