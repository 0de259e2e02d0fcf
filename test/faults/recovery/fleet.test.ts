// deadline: 900 s
/** Loses a whole fleet of installed hosts, and plays the manual's page that brings it back from SeaweedFS. */
import { copyFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { type Storage, startS3 } from '../../support/backups/backup-repository.ts'
import { commandsBelow, createManualRunner } from '../../support/clients/manual.ts'
import { type DebianHosts, openDebianHosts } from '../../support/lab/debian-hosts.ts'
import { importBusyboxScript } from '../../support/pods/import-busybox.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('recovery of a lost fleet', { needs: ['lab', 'mmdebstrap', 'seaweedfs'] })
const step = scenario(test)
const SLOW = { timeoutMs: 120_000 }
const PACKAGES = ['restic', 'docker.io', 'nftables', 'conntrack', 'busybox-static']
/** Both workloads write a random value once, so an empty volume would get another. */
const WORKLOADS = `apiVersion: flotilla.dev/v1
kind: Unit
metadata: {name: registry.service}
spec:
  content: |
    [Service]
    StateDirectory=registry
    ExecStart=/bin/sh -c 'cd /var/lib/registry; [ -s id ] || cat /proc/sys/kernel/random/uuid >id; exec sleep infinity'
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      containers:
      - name: db
        image: flotilla.invalid/default/busybox:1
        command: [sh, -c, '[ -s /data/id ] || cat /proc/sys/kernel/random/uuid >/data/id; cat /data/id; exec sleep 9999']
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
`
let hosts: DebianHosts
let storage: Storage
let key: string
let before: string

const pathOn = (host: string, name: string) => join(`/proc/${hosts.machine(host).pid()}/root`, 'root', name)
const write = (host: string, name: string, text: string) => writeFileSync(pathOn(host, name), text)
const credentials = () =>
  Object.entries(storage.env)
    .map(([name, value]) => `${name}=${value}\n`)
    .join('')

/** A server needs no Docker, which takes long to install. */
async function createServer(name: string): Promise<void> {
  await hosts.create(name)
  await hosts.on(name, `echo 'APT::Install-Recommends "false";' >/etc/apt/apt.conf.d/lean; apt install restic`)
}

async function readState(server: string, machine: string): Promise<string> {
  const read = () => hosts.on(server, `flotilla journal pod/db-0 -o cat | grep -Ex '[0-9a-f-]{36}'`)
  return `${await until(read, { what: "the pod's value", ...SLOW })} ${await hosts.on(machine, 'cat /var/lib/registry/id')}`
}

test.before(async () => {
  hosts = await openDebianHosts({ repository: PACKAGES })
  await hosts.providePackage()
})
test.after(async () => {
  await storage?.[Symbol.asyncDispose]()
  await hosts?.[Symbol.asyncDispose]()
})

step('a fleet with a StatefulSet and a Unit is backed up by one command', async () => {
  await Promise.all([createServer('old'), hosts.create('old-1')])
  storage = await startS3(hosts.machine('old').address.replace(/\d+$/, '1'))
  write('old', 's3.env', credentials())
  write('old', 'workloads.yaml', WORKLOADS)
  await hosts.on('old', 'apt install ./flotilla_*.deb && flotilla install server')
  await hosts.on('old-1', 'apt install ./flotilla_*.deb busybox-static')
  await hosts.on('old-1', /^flotilla join .*$/m.exec(await hosts.on('old', 'flotilla token create'))?.[0] ?? 'false')
  await hosts.on('old-1', importBusyboxScript('busybox:1', '/bin/busybox'))
  await hosts.on('old-1', 'docker save busybox:1 >~/busybox.tar')
  copyFileSync(pathOn('old-1', 'busybox.tar'), pathOn('old', 'busybox.tar'))
  await until(() => hosts.on('old', 'flotilla image load busybox.tar -n default'), { what: 'the load', ...SLOW })
  await hosts.on('old', 'flotilla apply -f workloads.yaml')
  before = await readState('old', 'old-1')
  const output = await hosts.on(
    'old',
    `flotilla volume enable-backups --repository ${storage.url} --credentials-file s3.env`,
  )
  key = output.split('\n').at(-1) ?? ''
  const hasBackups = async () => {
    const list = await hosts.on('old', 'flotilla volume list')
    return list.match(/ ago$/gm)?.length === 2 || Promise.reject(new Error(list))
  }
  await until(hasBackups, { what: 'both backups', ...SLOW })
  await until(() => hosts.on('old', `flotilla image list | grep ' ago$'`), { what: "the image's backup", ...SLOW })
})

step('new hosts with other names and addresses get the same data and image', async () => {
  await Promise.all([createServer('server'), hosts.create('web-1')])
  for (const name of ['old', 'old-1']) await hosts.destroy(name)
  write('server', 's3.env', credentials())
  write('server', 'backup.key', `${key}\n`)
  const shells = { server: hosts.shell('server'), 'web-1': hosts.shell('web-1') }
  const follow = createManualRunner(shells, new Map([['s3:https://s3.example/backups', storage.url]]), {
    retried: /volume list/,
    ...SLOW,
  })
  await follow(commandsBelow('operations/disaster-recovery.md', 'Without SSH'))
  assert.is(await readState('server', 'web-1'), before)
  await hosts.on('server', 'flotilla volume backup pvc/data-db-0')
})

test.run()
