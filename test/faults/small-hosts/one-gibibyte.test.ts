// deadline: 900 s
/** One host with 1 GiB and one core is a whole fleet: a server, the proxy, PostgreSQL and an application. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { hostNameOf, PORTS } from '../../soak/operations/applications.ts'
import { findPostgresql } from '../../soak/operations/backups.ts'
import { parseRows } from '../../soak/operations/clients.ts'
import { buildRoute, databaseManifest, IMAGES } from '../../soak/operations/manifests.ts'
import { startRestServer } from '../../support/backups/backup-repository.ts'
import { send } from '../../support/ingress/objects.ts'
import { readMachineUsage } from '../../support/lab/limits.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { NEEDS, openPowerHosts, type PowerFleet, SMALL_HOST } from '../power/fleet.ts'

const test = suiteOf('a host with 1 GiB', { needs: [...NEEDS, 'postgresql', 'rclone'] })
const HOST = 'host1'
const MIB = 2 ** 20
/** The kernel takes the rest of a real host's gibibyte. */
const USABLE_BYTES = 920 * MIB
const PROGRAMS = join(import.meta.dirname, '../../soak/operations/programs')
const SERVICES = ['server', 'controllers', 'agent', 'names'].map((name) => `flotilla-${name}`)
const SLOW = { timeoutMs: 30_000 }

function webDeployment(version: string): object {
  const labels = { app: 'web' }
  const container = {
    name: 'web',
    image: IMAGES.web,
    command: ['/opt/soak/serve.sh', String(PORTS.web)],
    env: [{ name: 'VERSION', value: version }],
    readinessProbe: { httpGet: { path: '/', port: PORTS.web }, periodSeconds: 2, timeoutSeconds: 10 },
  }
  const template = { metadata: { labels }, spec: { containers: [container] } }
  const spec = { replicas: 2, selector: { matchLabels: labels }, template }
  return { apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name: 'web' }, spec }
}

async function deployWeb(fleet: PowerFleet, version: string): Promise<void> {
  const documents = [webDeployment(version), ...buildRoute('web')].map((each) => JSON.stringify(each))
  await fleet.flotilla(`apply --atomic -f ${fleet.write('web.json', documents.join('\n---\n'))}`)
}

async function request(fleet: PowerFleet, url: string, method = 'GET'): Promise<string> {
  const { status, body } = await send(fleet.address(HOST), url, { method, timeout: 20_000 })
  if (status !== 200) throw new Error(`${url}: status ${status}: ${body}`)
  return body
}

/** The proportional set size of each of Flotilla's services. That of the server includes etcd. */
async function describeServices(fleet: PowerFleet): Promise<string> {
  const sizes = SERVICES.map(async (service) => {
    const main = `$(systemctl show --value --property MainPID ${service})`
    const pids = service === 'flotilla-server' ? `${main} $(pidof etcd)` : main
    const output = await fleet.on(HOST, `for pid in ${pids}; do grep -s '^Pss:' /proc/$pid/smaps_rollup || true; done`)
    const kibibytes = [...output.matchAll(/\d+/g)].reduce((sum, [size]) => sum + Number(size), 0)
    return `${service} ${Math.round(kibibytes / 1024)} MiB`
  })
  return (await Promise.all(sizes)).join(', ')
}

function countOomKills(): number {
  return Number(/^oom_kill (\d+)$/m.exec(readFileSync('/proc/vmstat', 'utf8'))?.[1])
}

test('a deployment and a backup under writes need no OOM kill and no restart', async () => {
  await using fleet = await openPowerHosts({ ...SMALL_HOST, memoryBytes: USABLE_BYTES }, [HOST])
  await using storage = await startRestServer(fleet.hosts.gateway(HOST))
  const killsBefore = countOomKills()
  await fleet.flotilla(`machine init root@${HOST}`)
  console.log(`after the installation: ${await describeServices(fleet)}`)
  await fleet.run(`${PROGRAMS}/build-files.sh ${commandPath('busybox')} ${findPostgresql()}`)
  for (const [name, image] of Object.entries(IMAGES)) {
    await fleet.run(`ssh root@${HOST} docker import --change "'ENV PATH=/bin'" - ${image} <${name}.tar`)
    await fleet.run(`ssh root@${HOST} docker save ${image} | flotilla image load -`)
  }
  await fleet.flotilla(`apply -f ${fleet.write('db.json', databaseManifest())} --wait --min-ready 0s`)
  await deployWeb(fleet, 'first')
  const rowsUrl = `http://${hostNameOf('db')}/cgi-bin/db?`
  await until(() => request(fleet, rowsUrl), { what: 'the database', ...SLOW })

  let [rowCount, peakBytes, isWriting] = [0, 0, true]
  const write = async (): Promise<void> => {
    while (isWriting) {
      await request(fleet, `${rowsUrl}${++rowCount}`, 'POST')
      peakBytes = Math.max(peakBytes, (await readMachineUsage(fleet.hosts.dataDir, HOST)).anonymousBytes)
    }
  }
  const operate = async (): Promise<void> => {
    try {
      await deployWeb(fleet, 'second')
      await fleet.flotilla(`backups enable ${storage.flags.join(' ')}`)
      await fleet.flotilla('volume backup pvc/data-db-0')
    } finally {
      isWriting = false
    }
  }
  await Promise.all([write(), operate()])
  console.log(`after ${rowCount} rows: ${await describeServices(fleet)}`)
  console.log(`peak of the host's anonymous memory: ${Math.round(peakBytes / MIB)} MiB`)

  assert.match(await request(fleet, `http://${hostNameOf('web')}/`), 'second')
  assert.is(new Set(parseRows(await request(fleet, rowsUrl))).size, rowCount)
  assert.is(countOomKills(), killsBefore)
  const restarts = await fleet.on(HOST, `systemctl show --value --property NRestarts ${SERVICES.join(' ')} docker`)
  assert.equal([...new Set(restarts.split(/\s+/))], ['0'])
  const counts = await fleet.kubectl("get pods -o jsonpath='{..restartCount}'")
  assert.equal([...new Set(counts.split(' '))], ['0'])
})

test.run()
