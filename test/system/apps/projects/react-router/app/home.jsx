import { useState } from "react"
import { Link } from "react-router"

export default function Home() {
  const [clicks, setClicks] = useState(0)
  return (
    <main>
      <h1>Home</h1>
      <img src="/logo.svg" alt="Logo" />
      <button onClick={() => setClicks(clicks + 1)}>Clicks: {clicks}</button>
      <Link to="/account">Account</Link>
    </main>
  )
}
