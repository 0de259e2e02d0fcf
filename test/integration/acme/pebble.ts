/** Pebble, an ACME server for tests, with its own DNS server. Both listen only on loopback by default. */

import { writeFileSync } from 'node:fs'
import { get } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import {
  generatePrivateKey,
  type KeyPair,
  publicKeyOf,
  signCaCertificate,
  signLeaf,
  validity,
} from '../../../lib/pki/certificates.ts'
import { freePorts } from '../../support/network/free-ports.ts'
import { startProcess } from '../../support/processes/process.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

export interface Pebble extends AsyncDisposable {
  readonly port: number
  readonly directory: string
  /** The file of the CA that signed `serving`. */
  readonly caFile: string
  readonly ca: string
  readonly serving: KeyPair
  /** The root of the certificates that Pebble issues. */
  readonly root: string
  readonly lines: readonly string[]
  /** Replaces the address of a host. Other hosts resolve to 127.0.0.1. */
  resolve(host: string, address: string): Promise<void>
}

/** A certificate for `names`, and the new CA that signed it. */
export async function createCertificate(names: readonly string[]): Promise<KeyPair & { readonly ca: string }> {
  const issuer = { subject: { commonName: 'test CA' }, key: await generatePrivateKey() }
  const { notBefore, notAfter } = validity(1, Date.now())
  const key = await generatePrivateKey()
  const template = { subject: { commonName: 'test' }, publicKey: publicKeyOf(key), names, notBefore, notAfter }
  const certificate = await signLeaf(issuer, { ...template, serverAuth: true, clientAuth: false })
  return { certificate, key, ca: await signCaCertificate(issuer, notBefore, notAfter) }
}

interface PebbleOptions {
  /** The address of the ACME API, such as this host's in a lab. */
  readonly host?: string
  /** Where Pebble validates challenges. */
  readonly httpPort: number
  readonly lifetimeSeconds: number
  /** Replaces Pebble's own DNS server. */
  readonly dnsServer?: string
  /** Requires external account binding, with the key ID `kid-1`. */
  readonly eabKey?: string
}

export async function startPebble(options: PebbleOptions): Promise<Pebble> {
  const directory = tempDir()
  const file = (name: string, content: string): string => {
    writeFileSync(join(directory, name), content)
    return join(directory, name)
  }
  const { host = '127.0.0.1' } = options
  const { ca, ...serving } = await createCertificate([...new Set(['127.0.0.1', host])])
  const [port = 0, ...others] = await freePorts(4)
  const [management, dns, dnsManagement] = others.map((one) => `127.0.0.1:${one}`)
  const config = {
    listenAddress: `${host}:${port}`,
    managementListenAddress: management,
    certificate: file('serving.crt', serving.certificate),
    privateKey: file('serving.key', serving.key),
    httpPort: options.httpPort,
    certificateValidityPeriod: options.lifetimeSeconds,
    ...(options.eabKey && {
      externalAccountBindingRequired: true,
      externalAccountMACKeys: { 'kid-1': options.eabKey },
    }),
  }
  const disabled = ['-http01=', '-https01=', '-tlsalpn01=', '-defaultIPv6=']
  const names = await startProcess([
    'pebble-challtestsrv',
    `-dns01=${dns}`,
    `-management=${dnsManagement}`,
    ...disabled,
  ])
  const configFile = file('pebble.json', JSON.stringify({ pebble: config }))
  const pebble = await startProcess(
    ['pebble', '-strict', `-config=${configFile}`, `-dnsserver=${options.dnsServer ?? dns}`],
    {
      env: { PEBBLE_VA_NOSLEEP: '1', PEBBLE_AUTHZREUSE: '0' },
    },
  )
  const readRoot = () =>
    new Promise<string>((resolve, reject) => {
      get(`https://${management}/roots/0`, { ca, agent: false }, (response) => resolve(text(response))).on(
        'error',
        reject,
      )
    })
  const root = await until(readRoot, { what: 'Pebble to start', timeoutMs: 60_000 })
  const post = async (path: string, body: object): Promise<void> => {
    await (await fetch(`http://${dnsManagement}/${path}`, { method: 'POST', body: JSON.stringify(body) })).text()
  }
  return {
    port,
    directory: `https://${host}:${port}/dir`,
    caFile: file('ca.crt', ca),
    ca,
    serving,
    root,
    get lines() {
      return pebble.lines
    },
    resolve: async (name, address) => {
      await post('clear-a', { host: name })
      await post('add-a', { host: name, addresses: [address] })
    },
    [Symbol.asyncDispose]: async () => void (await Promise.all([pebble.stop(), names.stop()])),
  }
}
