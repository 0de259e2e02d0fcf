/** What a local user and an observer of the network can do in a fleet on installed hosts. */
import { randomUUID } from 'node:crypto'
import * as assert from 'uvu/assert'
import { capture } from '../../support/network/capture.ts'
import { until } from '../../support/until.ts'
import type { SshHosts } from './hosts.ts'

export const MARKER = 'session=b7f3c1d9e5a2'
const WAIT_TIMEOUT_MS = 90_000
const USERS = ['runuser -u nobody --', 'systemd-run --quiet --wait --pipe --property DynamicUser=yes']
const UNIT = { desiredState: 'inactive', options: [{ section: 'Service', name: 'ExecStart', value: '/bin/true' }] }

interface Request {
  /** `ADDRESS/PORT` */
  readonly to: string
  readonly line: string
  readonly header: string
  readonly body?: string
}

/** A command that prints the response. The hosts have no curl. */
function sendCommand({ to, line, header, body = '' }: Request, asUser = ''): string {
  const text = `${line} HTTP/1.0\r\nHost: localhost\r\n${header}\r\nContent-Length: ${body.length}\r\n\r\n${body}`
  return `echo ${btoa(text)} | ${asUser} bash -c 'exec 3<>/dev/tcp/${to}; base64 -d >&3; timeout 20 cat <&3'`
}

/** Writes a key and a Unit, as `nobody` and from a unit with DynamicUser. */
export async function assertLegacyClients(
  hosts: SshHosts,
  expected: 'allowed' | 'denied',
  { server, machine }: Readonly<Record<'server' | 'machine', string>>,
): Promise<void> {
  const pattern = expected === 'allowed' ? /^HTTP\S+ 20[01] /m : /^HTTP\S+ 403 .*flotilla legacy-clients allow/ms
  const header = 'Content-Type: application/json'
  for (const asUser of USERS) {
    const key = { to: '127.0.0.1/4001', line: 'PUT /v2/keys/k?value=v', header }
    const line = `PUT /fleet/v1/units/u-${randomUUID()}.service`
    const unit = { to: '127.0.0.1/49153', line, header, body: JSON.stringify(UNIT) }
    assert.match(await hosts.on(server, sendCommand(key, asUser)), pattern)
    assert.match(await hosts.on(server, sendCommand(unit, asUser)), pattern)
    assert.match(await hosts.on(machine, sendCommand(key, asUser)), pattern)
  }
}

/** Resolves with the packets on the link of `entry` while its Ingress passes a cookie to each of `backends`. */
export async function captureRequests(hosts: SshHosts, entry: string, backends: readonly string[]): Promise<string> {
  const { address } = hosts.machine(entry)
  const inHostNetwork = ['nsenter', '--net', `--target=${hosts.machine(entry).pid()}`]
  const request = sendCommand({ to: `${address}/80`, line: 'GET /', header: `Cookie: ${MARKER}` })
  return capture(inHostNetwork, 'eth0', async (read) => {
    for (const backend of backends) {
      const isAnswered = async () => (await hosts.on(entry, request)).includes(`hello from ${backend}`)
      await until(isAnswered, { what: `a response from ${backend}`, timeoutMs: WAIT_TIMEOUT_MS })
    }
    // A last packet in plain text shows that the capture is complete.
    await hosts.on(backends[0] ?? '', `echo end-of-capture >/dev/udp/${address}/9`)
    await until(() => read().includes('end-of-capture'), { what: 'the last packet' })
  })
}
