// deadline: 600 s
/** Hosts form a fleet through a real etcd's discovery service, and through a service that lies. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import * as assert from 'uvu/assert'
import { parseBootstrapUrl } from '../../../lib/domain/join/bootstrap-url.ts'
import { startEtcd } from '../../support/etcd/etcd.ts'
import {
  createBootstrapHosts,
  createBootstrapUrl,
  expectOneFleet,
  hasCaKey,
} from '../../support/processes/bootstrap-hosts.ts'
import { suiteOf } from '../../support/requirements.ts'

const test = suiteOf('bootstrap with --discovery', { needs: ['etcd'] })

test('the first three hosts become the servers, and late hosts never start a second fleet', async () => {
  await using etcd = await startEtcd({ args: ['--enable-v2'] })
  await using hosts = createBootstrapHosts(6)
  const [first, late] = [hosts.all.slice(0, 3), hosts.all.slice(3)]
  const directory = `${etcd.url}/v2/keys/_etcd/registry/guide`
  const url = await createBootstrapUrl('--discovery', directory)
  await hosts.at(0).boot(url)
  await hosts.at(0).printed(/has no _config\/size/)
  await fetch(`${directory}/_config/size`, { method: 'PUT', body: new URLSearchParams({ value: '3' }) })
  await hosts.at(1).boot(url.replace(/.{16}$/, 'x'.repeat(16)))
  await hosts.at(0).printed(/has 1 of 3 entries, and 1 that this bootstrap URL did not write/)
  await hosts.at(1).crash()
  await Promise.all(first.slice(1).map((host) => host.boot(url)))
  await expectOneFleet(first, 3)

  await Promise.all(first.map((host) => host.crash()))
  await Promise.all(late.map((host) => host.boot(url)))
  await Promise.all(late.map((host) => host.printed(/^waiting for hosts: found 0 of 3/)))
  await etcd.crash()
  await Promise.all(late.map((host) => host.printed(/the discovery service .* failed/)))
  assert.not(late.some(hasCaKey))
  await Promise.all(first.map((host) => host.boot(url)))
  assert.equal(await expectOneFleet(hosts.all, 3), first)
})

/** Each host uses its index as its directory, so that the service can show each another list. */
async function startLyingService(viewOf: (host: number, reads: number) => readonly number[]) {
  const entries = new Map<number, { key: string; value: string }>()
  const reads = new Map<number, number>()
  const received: string[] = []
  const server = createServer(async (request, response) => {
    const body = await text(request)
    received.push(`${request.url} ${request.rawHeaders.join(' ')} ${body}`)
    const [, directory, key = ''] = new URL(request.url ?? '', 'http://service').pathname.split('/')
    const host = Number(directory)
    if (request.method === 'PUT')
      entries.set(host, { key: `/${key}`, value: new URLSearchParams(body).get('value') ?? '' })
    if (key !== '') return void response.end('{"node":{"value":"1"}}')
    reads.set(host, (reads.get(host) ?? 0) + 1)
    if (reads.get(host) === 1) return void response.end('<html>')
    const view = entries.size < 5 ? [] : viewOf(host, reads.get(host) ?? 0).flatMap((one) => entries.get(one) ?? [])
    const forged = view.map((entry) => ({ ...entry, value: entry.value.replace(':6444', ':6445') }))
    const nodes = [...forged, ...view, ...view].map((entry, createdIndex) => ({ ...entry, createdIndex }))
    response.end(JSON.stringify({ node: { nodes } }))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    received,
    async [Symbol.asyncDispose]() {
      server.close().closeAllConnections()
    },
  }
}

test('a malicious discovery service cannot cause a second CA or obtain a secret', async () => {
  const groupOf = (host: number, reads: number) => ((host === 2 ? reads % 2 === 0 : host < 2) ? [0, 1, 2] : [2, 3, 4])
  // Every host sees itself first.
  const viewOf = (host: number, reads: number) => [host, ...groupOf(host, reads).filter((one) => one !== host)]
  await using service = await startLyingService(viewOf)
  await using hosts = createBootstrapHosts(5)
  const url = await createBootstrapUrl('--discovery', `${service.url}/INDEX`)
  await Promise.all(hosts.all.map((host, index) => host.boot(url.replace('INDEX', String(index)))))
  await hosts.at(0).printed(/its response is not an etcd v2 directory/)
  assert.ok((await expectOneFleet(hosts.all, 3)).includes(hosts.at(2)))
  const { id, secret } = parseBootstrapUrl(url).token
  assert.not.match(service.received.join('\n'), new RegExp(`${secret}|${id}\\.|#`))
  assert.not.match(hosts.all.flatMap(({ lines }) => lines).join('\n'), new RegExp(`${secret}|:6445`))
})

test.run()
