/**
 * `stream.mjs serve PORT` discards its input. `stream.mjs send ADDRESS PORT MS` sends for MS milliseconds and prints
 * bytes per second.
 */
import { connect, createServer } from 'node:net'

const CHUNK = Buffer.alloc(1 << 20)
const [does, ...rest] = process.argv.slice(2)

if (does === 'serve') {
  createServer((socket) => {
    let bytes = 0
    socket.on('data', (chunk) => (bytes += chunk.length)).on('end', () => socket.end(String(bytes)))
  }).listen(Number(rest[0]), '0.0.0.0', () => console.log('ready'))
} else {
  const [address, port, ms] = rest
  const socket = connect(Number(port), address)
  let answer = ''
  socket
    .on('data', (text) => (answer += text))
    .on('error', (error) => {
      console.error(error.message)
      process.exit(1)
    })
  socket.once('connect', () => {
    const begun = performance.now()
    const send = () => {
      while (performance.now() - begun < Number(ms)) if (!socket.write(CHUNK)) return socket.once('drain', send)
      socket.end()
    }
    socket.on('end', () => console.log(Number(answer) / ((performance.now() - begun) / 1_000)))
    send()
  })
}
