// deadline: 1200 s
/**
 * Follows docs/getting-started/from-coreos.md on three bare Debian hosts with their own Docker, etcd and etcdctl. No distribution ships
 * fleetctl, so its commands are replayed as its recorded requests, through the host's /run/fleet.sock.
 */
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import * as assert from 'uvu/assert'
import { optionsOf } from '../../../api-server/legacy/fleet-v1/unit-options.ts'
import { fleetctl } from '../../support/clients/fleetctl-requests.ts'
import { commandsBelow, createManualRunner, type ManualCommand, type Shell } from '../../support/clients/manual.ts'
import { type DebianHosts, openDebianHosts } from '../../support/lab/debian-hosts.ts'
import { importBusyboxScript } from '../../support/pods/import-busybox.ts'
import { commandPath, suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('the CoreOS guide', { needs: ['lab', 'mmdebstrap', 'docker'] })
const PAGE = 'getting-started/from-coreos.md'
const HOSTS = ['core1', 'core2', 'core3']
const WAIT_TIMEOUT_MS = 180_000
const page = readFileSync(resolve(import.meta.dirname, '../../../docs/getting-started/from-coreos.md'), 'utf8')
const blocksOf = (language: string) =>
  page
    .split(`\`\`\`${language}\n`)
    .slice(1)
    .map((rest) => rest.split('```')[0] ?? '')
/** By the name in their first line. */
const UNITS = new Map(blocksOf('ini').map((text) => [text.slice(2, text.indexOf('\n')), optionsOf(text)]))
let hosts: DebianHosts

const pathOn = (host: string, path: string) => join(`/proc/${hosts.machine(host).pid()}/root`, path)
const machineOf = (unit: string, host: string) =>
  hosts.on(host, `flotilla get units --no-headers | grep '^${unit} ' | grep -o 'core[1-3]'`)

/** fleetctl takes an instance's content from its template. */
const replayFleetctl: Shell = async (command) => {
  const client = fleetctl(`unix://${pathOn('core2', 'run/fleet.sock')}`, WAIT_TIMEOUT_MS)
  const [, verb, ...names] = command.split(' ')
  for (const name of names) {
    const options = UNITS.get(name) ?? (await client.cat(name.replace(/@[^.]+/, '@')))
    await (verb === 'submit' ? client.submit(name, options) : client.start(name, options))
  }
  return { code: 0, output: '' }
}

/** `proxy` is the host of that prompt. Commands with the prompt `each` run on all hosts at once. */
async function follow(heading: string, proxy = ''): Promise<void> {
  const shells = {
    ...Object.fromEntries(HOSTS.map((name) => [name, hosts.shell(name)])),
    core: replayFleetctl,
    proxy: hosts.shell(proxy),
  }
  const known = new Map(HOSTS.map((name, at) => [`10.0.0.${at + 1}`, hosts.machine(name).address]))
  const retried = /^(?:systemctl is-active|curl|ETCDCTL_API=2 etcdctl get)\b/
  const read = createManualRunner(shells, known, { retried, timeoutMs: WAIT_TIMEOUT_MS })
  const expand = (command: ManualCommand) =>
    (command.host === 'each' ? HOSTS : [command.host]).map((host) => ({ ...command, host }))
  for (const command of commandsBelow(PAGE, heading)) await Promise.all(expand(command).map((one) => read([one])))
}

async function prepareHost(name: string): Promise<void> {
  // There is no registry to pull from.
  copyFileSync(commandPath('busybox') ?? '', pathOn(name, 'root/busybox'))
  await hosts.on(name, importBusyboxScript('busybox', './busybox'))
  // Short enough to wait for a lost host, and long enough for three servers on a busy test host.
  await hosts.on(name, 'echo FLOTILLA_LEASE_DURATION=30s | tee /etc/flotilla/{agent,bootstrap}.env')
}

async function journals(): Promise<string> {
  const show = "journalctl -o short -n 60 -u 'flotilla-[acb]*' -u 'web*' -u proxy -u docker | cut -c 1-400"
  const logs = HOSTS.map((name) => hosts.on(name, show).catch(({ message }: Error) => message))
  return (await Promise.all(logs)).join('\n\n')
}

async function followGuide(): Promise<void> {
  await follow('Prepare three hosts')
  await Promise.all(HOSTS.map(prepareHost))
  writeFileSync(pathOn('core1', 'root/user-data'), blocksOf('yaml')[0] ?? '')
  await follow('Write one cloud-config')
  for (const name of HOSTS.slice(1)) copyFileSync(pathOn('core1', 'root/user-data'), pathOn(name, 'root/user-data'))
  await follow('Form the cluster')
  assert.is(await hosts.on('core2', "stat -c '%U %a' /run/fleet.sock"), 'core 600')
  for (const name of HOSTS)
    assert.not.match(await hosts.on(name, 'journalctl -u flotilla-cloud-config'), 'agent.service: restarted')

  await follow('Start a web server and its sidekick')
  const [web, proxy] = [await machineOf('web@1.service', 'core1'), await machineOf('proxy.service', 'core1')]
  assert.is.not(web, proxy)
  await follow('Call it', proxy)

  await hosts.on(web, 'sync')
  await hosts.machine(web).kill()
  await follow('Lose a host', proxy)
  const spare = HOSTS.find((name) => name !== web && name !== proxy)
  assert.equal(
    [await machineOf('web@1.service', proxy), await machineOf('web-discovery@1.service', proxy)],
    [spare, spare],
  )

  await hosts.machine(web).start()
  const isBack = () =>
    hosts.on(
      web,
      "for unit in flotilla-cloud-config flanneld; do systemctl -q is-active $unit || exit; done; flotilla cluster status | grep '3 of 3'",
    )
  await until(isBack, { what: `${web} rejoins`, timeoutMs: WAIT_TIMEOUT_MS })
  const fetch = 'wget -qO- $(ETCDCTL_API=2 etcdctl get /services/web/1)'
  assert.is(await hosts.on(web, `docker run --rm busybox ${fetch}`), 'hello from web@1')
  assert.is(await machineOf('web@1.service', proxy), spare)
}

test.after(async () => {
  await hosts?.[Symbol.asyncDispose]()
})

test('one file forms a cluster whose containers find each other through etcd, even after a host is lost', async () => {
  hosts = await openDebianHosts({ repository: ['docker.io', 'etcd-client', 'nftables', 'conntrack', 'curl'] })
  await hosts.providePackage()
  await Promise.all(HOSTS.map(hosts.create))
  await followGuide().catch(async (error: Error) => {
    throw new Error(`${error.message}\n${await journals()}`, { cause: error })
  })
})

test.run()
