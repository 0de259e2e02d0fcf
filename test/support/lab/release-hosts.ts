/** Lab hosts that run an earlier release, built from this repository's history, and are upgraded to this build. */

import { readFileSync } from 'node:fs'
import { copyFile, cp } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { type Lab, type Machine, openLab } from '../../../bin/lab/index.ts'
import { AGENT_FEATURES } from '../../../crds/machine/agent-features.ts'
import {
  buildReleasePackage,
  buildReleaseProgram,
  copyPackage,
  type ReleaseVersion,
  runBuild,
} from '../builds/packages.ts'
import { commandPath } from '../requirements.ts'
import { tempDir } from '../temp-dir.ts'
import { until } from '../until.ts'
import { listNodeBinds } from './node-binds.ts'

export interface Fleet {
  /** The first host is also the server. */
  readonly hostNames: readonly string[]
  /** Installs the archive of each release instead of its dist/ directory. */
  readonly isPackaged: boolean
}

const ROOT = resolve(import.meta.dirname, '../../..')
const { version: VERSION } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
const NODE = '/opt/node/node'
const TIMEOUT_MS = 120_000

const IMPORT_BUSYBOX = `systemctl start docker; mkdir -p /var/image/bin; cp /opt/shared/busybox /var/image/bin
for name in sh httpd wget cat sleep; do ln -s busybox /var/image/bin/$name; done
tar -C /var/image -c . | docker import -c 'ENV PATH=/bin' - busybox:1`

export async function on(host: Machine, script: string): Promise<string> {
  const prelude = 'set -e; PATH=/var/opt/flotilla:$PATH; export KUBECONFIG=/var/lib/flotilla/kubeconfig'
  const { code, stdout, stderr } = await host.exec(['bash', '-c', `${prelude}\n${script}`], { timeoutMs: TIMEOUT_MS })
  if (code !== 0) throw new Error(`${host.name}$ ${script}\n${stdout}${stderr}`)
  return stdout.trim()
}

/** Lays out the files of a built tree like the archive. */
const COPY_BUILD = `mkdir -p "$OUT/flotilla/dist"
cp -r dist/*.js dist/package.json dist/console "$OUT/flotilla/dist"
[ ! -d dist/files ] || cp -r dist/files "$OUT/flotilla/dist"
cp -r manifests prebuilds "$OUT/flotilla"
printf '#!/bin/sh\\nexec ${NODE} /var/opt/flotilla/dist/flotilla.js "$@"\\n' >"$OUT/flotilla/flotilla"
chmod +x "$OUT/flotilla/flotilla"
tar -C "$OUT" -cf "$OUT/flotilla.tar" flotilla`

async function buildArchives(shared: string, version: ReleaseVersion, { isPackaged }: Fleet): Promise<void> {
  if (isPackaged) {
    await cp(await buildReleasePackage(version), join(shared, 'old'), { recursive: true })
    await copyPackage(join(shared, 'new'))
    return
  }
  await runBuild(COPY_BUILD, await buildReleaseProgram(version), join(shared, 'old'))
  await runBuild(COPY_BUILD, ROOT, join(shared, 'new'))
}

const unpack = (release: string) =>
  `rm -rf /var/opt/flotilla; mkdir -p /var/opt; tar -C /var/opt -xf /opt/shared/${release}/*.tar*`

export function untilSucceeds(host: Machine, what: string, script: string): Promise<string> {
  return until(async () => (await on(host, script)) || 'ok', { what, timeoutMs: TIMEOUT_MS })
}

export function openSilentLab(): Promise<Lab> {
  const silent = () => undefined
  return openLab({ dataDir: tempDir(), log: { debug: silent, info: silent, warn: silent } })
}

/** The hosts see the directory `shared` as /opt/shared. */
export async function installHosts(
  lab: Lab,
  shared: string,
  version: ReleaseVersion,
  fleet: Fleet,
): Promise<Machine[]> {
  await buildArchives(shared, version, fleet)
  await copyFile(commandPath('busybox') ?? 'busybox', join(shared, 'busybox'))
  const files = [{ path: '/etc/flotilla/agent.env', content: 'FLOTILLA_LEASE_DURATION="1m"\n' }]
  const options = { binds: [{ source: shared, target: '/opt/shared' }, ...listNodeBinds(NODE)], files }
  const hosts: Machine[] = []
  for (const name of fleet.hostNames) hosts.push(await lab.create(name, options))
  for (const host of hosts) {
    await host.waitRunning(TIMEOUT_MS)
    await on(host, `${unpack('old')}\n${IMPORT_BUSYBOX}`)
  }
  const server = hosts[0] as Machine
  await on(server, 'flotilla install server')
  const joinCommand = /^flotilla join .*$/m.exec(await on(server, 'flotilla token create'))?.[0] ?? ''
  for (const host of hosts) await on(host, joinCommand)
  return hosts
}

export async function upgradeHost(host: Machine): Promise<void> {
  const agentPid = 'systemctl show -P MainPID flotilla-agent'
  const before = await on(host, agentPid)
  await on(host, `${unpack('new')}\nsystemctl try-restart flotilla-{server,controllers,agent,names}.service || true`)
  await untilSucceeds(host, `a new agent on ${host.name}`, `${agentPid} | grep -vx -e 0 -e ${before}`)
}

/** Also compares the agent's features, because a build has the version of the last release until the next one. */
export async function untilUpgraded(server: Machine, { name }: Machine): Promise<void> {
  const features = `kubectl get machine ${name} -o 'jsonpath={.status.agentFeatures.names[*]}'`
  const script = `kubectl get node ${name} | grep ' Ready ' | grep -F ${VERSION}
${features} | grep -F '${AGENT_FEATURES.join(' ')}'`
  await untilSucceeds(server, `an upgraded agent on ${name}`, script)
}
