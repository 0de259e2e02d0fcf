/** Startup failures are reported in one sentence with the next step, and without system error codes. */
import { writeFileSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { openPki } from '../../../../api-server/pki/files.ts'
import { checkCertificateValidity, loadKubeconfig } from '../../../../bin/cli/client/kubeconfig.ts'
import { formatCommandError } from '../../../../bin/cli/terminal/failure.ts'
import { openDataDir } from '../../../../bin/daemons/daemon.ts'
import { readTlsFiles } from '../../../../bin/daemons/flags.ts'
import { listenError } from '../../../../lib/http/serve.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('startup errors')
const dir = tempDir()
const file = (name: string, text: string): string => {
  writeFileSync(join(dir, name), text)
  return join(dir, name)
}

const kubeconfig = (server: string, certificate = '/no/such.crt') => `apiVersion: v1
kind: Config
current-context: c
clusters: [{name: c, cluster: {server: "${server}"}}]
users: [{name: u, user: {client-certificate: ${certificate}}}]
contexts: [{name: c, context: {cluster: c, user: u}}]
`
const plain = file('plain', 'no folder')
const URL = 'https://127.0.0.1:1'

const ROWS: readonly (readonly [what: string, start: () => unknown, expected: RegExp])[] = [
  ['no kubeconfig', () => loadKubeconfig('/no/such'), /^there is no kubeconfig at \/no\/such: copy one/],
  ['a directory as the kubeconfig', () => loadKubeconfig(dir), /is not a valid kubeconfig: is a directory; copy one/],
  ['broken YAML', () => loadKubeconfig(file('broken', 'a: [1\n b: }')), /is not a valid kubeconfig: .*; copy one/],
  ['another file', () => loadKubeconfig(plain), /(?:is not a valid kubeconfig|names no API server).* copy one/],
  [
    'an empty kubeconfig',
    () => loadKubeconfig(file('empty', 'apiVersion: v1\nkind: Config\n')),
    /names no API server: copy one/,
  ],
  ['an invalid server URL', () => loadKubeconfig(file('no-url', kubeconfig('here'))), /names no API server: copy one/],
  [
    'a missing referenced file',
    () => loadKubeconfig(file('gone', kubeconfig(URL))),
    /names \/no\/such.crt, which cannot be read: no such file/,
  ],
  [
    'a file as the data directory',
    () => openDataDir(plain),
    /cannot use data directory .*: not a directory; fix it or choose another --data-dir/,
  ],
  ['a data directory below a file', () => openDataDir(join(plain, 'x')), /not a directory/],
  ['a data directory that cannot be created', () => openDataDir('/proc/x/y'), /a directory cannot be created there/],
  [
    'a missing certificate',
    () => readTlsFiles('--etcd', { ca: '/no/ca' }),
    /^--etcd-ca \/no\/ca cannot be read: no such file or directory$/,
  ],
  [
    'plain text as a certificate',
    () => readTlsFiles('--legacy-tls', { cert: plain, key: plain }),
    /^--legacy-tls-cert, .* need PEM files/,
  ],
]

for (const [what, start, expected] of ROWS)
  test(`${what} is reported`, async () => {
    const reported = await Promise.resolve()
      .then(start)
      .then(
        () => 'nothing',
        ({ message }: Error) => message,
      )
    assert.match(reported, expected)
    assert.not.match(reported, /\bE[A-Z]{4,}\b|\n/)
  })

const CODES = { EADDRINUSE: /in use/, EADDRNOTAVAIL: /no such address/, EACCES: /below 1024/, ENOTFOUND: /not resolve/ }
for (const [code, expected] of Object.entries(CODES))
  test(`an unavailable address is reported with the flag that changes it: ${code}`, () => {
    const place = { api: 'the agent', where: '10.0.0.1:80', flag: '--listen HOST:PORT' }
    const { message } = listenError(place, Object.assign(new Error(`listen ${code}`), { code }))
    assert.match(message, /^the agent cannot listen on 10\.0\.0\.1:80: .*; choose another --listen HOST:PORT$/)
    assert.match(message, expected)
    assert.not.match(message, code)
  })

test('an expired or not yet valid certificate is reported with its date', async () => {
  const ofDays = async (days: number, now = Date.now()) => {
    const pki = await openPki(tempDir(), { now: () => now })
    const { certificate } = await pki.issueClient({ commonName: 'machine:m1', days })
    const path = file('dated', kubeconfig(URL, file('crt', certificate)))
    return checkCertificateValidity(loadKubeconfig(path), path)
  }
  assert.match((await ofDays(-1)) ?? '', /^the certificate in .* expired on .* GMT: join again .*flotilla token create/)
  assert.match(
    (await ofDays(9, Date.now() + 86_400_000)) ?? '',
    /is not valid until .* GMT: check the clock of this host/,
  )
  assert.is(await ofDays(1), undefined)
})

test('other file system errors are reported with the path', async () => {
  const refused = await mkdir(join(plain, 'store')).catch((error: unknown) => error)
  assert.is(
    formatCommandError(refused),
    `cannot use ${join(plain, 'store')}: not a directory; fix it or choose another path`,
  )
  assert.is(formatCommandError(new Error('as it is')), 'as it is')
})

test.run()
