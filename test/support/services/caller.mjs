/**
 * `caller.mjs PROTOCOL ADDRESS PORT` opens one long-lived connection. It prints every reply, and `cut` when the
 * connection is lost.
 */
import { createSocket } from 'node:dgram'
import { connect } from 'node:net'

const [protocol, address, port] = process.argv.slice(2)
const EVERY_MS = 20

const say = (answer) => console.log(String(answer).trim())
const talk = (write) => setInterval(write, EVERY_MS)

if (protocol === 'udp') {
  const socket = createSocket('udp4')
  // After a refusal, continue from the same port.
  socket.on('message', say).on('error', () => undefined)
  talk(() => socket.send('?', Number(port), address))
} else {
  const socket = connect(Number(port), address)
  const end = () => {
    say('cut')
    process.exit()
  }
  socket.on('data', say).on('error', end).on('end', end)
  talk(() => socket.write('?'))
}
