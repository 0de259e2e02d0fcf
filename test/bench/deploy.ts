/** Deploys a small change in a large image, beside a registry and Compose, and then applies the project unchanged. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { syncFileSystem } from '../../lib/os/durable-file.ts'
import { REGISTRY_HOST, startRegistry } from '../faults/compose/registry.ts'
import { type UserDocker, writeFiles, writeProject } from '../support/compose/compose.ts'
import { COMPOSE_FLEET_REQUIREMENTS } from '../support/compose/compose-fleet.ts'
import { BUSYBOX } from '../support/pods/dockerd.ts'
import { requirement } from '../support/requirements.ts'
import {
  type BenchContext,
  type Cost,
  openBenchContext,
  startBenchDocker,
  timeSeconds,
  writeRandomFile,
} from './compose/context.ts'
import { INSTALLED_FLAGS } from './flotilla/bundle.ts'
import { startBenchFleet } from './flotilla/running.ts'
import { atMost, type Benchmark } from './harness/figure.ts'
import { type Collector, rounds } from './harness/rounds.ts'

const SIZE_MIB = 768
const QUICK_SIZE_MIB = 8
const PROJECT = 'shop'
const BASE_IMAGE = `${REGISTRY_HOST}/base`
const PEER_FLAGS = ['-f', 'compose.yaml', '-f', 'registry.yaml']
const LAST_STEPS = 'COPY server version /\nCMD ["/server"]\n'
const FILES = {
  'compose.yaml': 'services:\n  app:\n    build: app\n    restart: unless-stopped\n',
  'registry.yaml': `services:\n  app:\n    image: ${REGISTRY_HOST}/app\n`,
  'app/server': "#!/bin/sh\ntrap 'exit 0' TERM\nsleep 86400 &\nwait\n",
}

interface Scene {
  readonly context: BenchContext
  /** The Docker that Compose deploys to. */
  readonly peer: UserDocker
  readonly directory: string
}

/** Only the registry uses this Docker's loopback device while Compose deploys. */
function readLoopbackBytes({ pid }: UserDocker): number {
  return Number(/\blo: *(\d+)/.exec(readFileSync(`/proc/${pid}/net/dev`, 'utf8'))?.[1])
}

/** All Dockers share a file system here, so one side would otherwise flush what the other has written. */
async function changeVersion(directory: string, version: string): Promise<void> {
  writeFiles(directory, { 'app/version': version })
  await syncFileSystem(directory)
}

async function deployWithRegistry({ context: { user }, peer, directory }: Scene, version: string): Promise<Cost> {
  await changeVersion(directory, version)
  const bytesBefore = readLoopbackBytes(user)
  const seconds = await timeSeconds(async () => {
    await user.compose(directory, [...PEER_FLAGS, 'build'])
    await user.compose(directory, [...PEER_FLAGS, 'push'])
    await peer.compose(directory, [...PEER_FLAGS, 'up', '--pull=always', '--no-build', '--wait'])
  })
  await peer.compose(directory, [...PEER_FLAGS, 'exec', '-T', 'app', 'grep', '-Fx', version, '/version'])
  return { seconds, bytesSent: readLoopbackBytes(user) - bytesBefore }
}

async function deployWithFlotilla({ context, directory }: Scene, version: string): Promise<Cost> {
  await changeVersion(directory, version)
  const cost = await context.measureApply(directory)
  await context.run(['compose', 'exec', '-T', 'app', 'grep', '-Fx', version, '/version'], directory)
  return cost
}

/** Each side gets its own change, so that neither finds the other's in the build cache. */
async function measureRound(scene: Scene, collect: Collector, what: string, round: number): Promise<void> {
  const registry = await deployWithRegistry(scene, `${what} ${round} registry`)
  const flotilla = await deployWithFlotilla(scene, `${what} ${round} flotilla`)
  const change = `${what}, a small change`
  collect.add('flotilla ÷ registry', `${change}: time`, '×', flotilla.seconds / registry.seconds, atMost(1))
  for (const [who, { seconds, bytesSent }] of Object.entries({ flotilla, registry })) {
    collect.add(who, `${change}: time`, 's', seconds)
    collect.add(who, `${change}: sent`, 'KB', bytesSent / 1_000)
  }
  await scene.context.measureUnchanged(collect, what, scene.directory)
}

export const deploy: Benchmark = {
  name: 'deploy',
  asks: 'a small change in a large image, beside build, push, pull and "compose up"; the same project unchanged',
  lacking: () => COMPOSE_FLEET_REQUIREMENTS.map(requirement).find((reason) => reason !== undefined),
  async run({ quick, report }) {
    const sizeMiB = quick ? QUICK_SIZE_MIB : SIZE_MIB
    await using user = await startBenchDocker()
    await using peer = await startBenchDocker()
    await using registry = await startRegistry(user)
    await registry.serveTo(peer.pid)
    await using fleet = await startBenchFleet(['up', '--machines', '2', ...INSTALLED_FLAGS])
    await using context = await openBenchContext(fleet, user)
    const directory = writeProject(PROJECT, FILES)
    const measure = (what: string) =>
      rounds(quick ? 1 : 3, 1, (collect, round) => {
        report(`round ${round + 1}: ${what}`)
        return measureRound({ context, peer, directory }, collect, what, round)
      })

    await writeRandomFile(join(directory, 'app/data'), sizeMiB)
    writeFiles(directory, { 'app/Dockerfile': `FROM ${BUSYBOX}\nCOPY data /\n${LAST_STEPS}` })
    const inContext = await measure(`${sizeMiB} MiB in the context`)

    await user.docker(['tag', `${PROJECT}-app`, BASE_IMAGE])
    writeFiles(directory, { 'app/Dockerfile': `FROM ${BASE_IMAGE}\n${LAST_STEPS}`, 'app/.dockerignore': 'data\n' })
    const inBase = await measure(`${sizeMiB} MiB in the base image`)

    const notes = [
      'both sides build on the same Docker; its legacy builder reads the whole context, which brings the ratio closer to 1',
      'both wait until the new container runs, and its content is then checked; Flotilla skips the 6 s of --min-ready',
      'Compose deploys to one other Docker, and Flotilla to two machines; all share the cores of this host',
      "Flotilla's bytes are those of TLS, to the server; the registry's are IP packets in both directions",
    ]
    return { figures: [...inContext, ...inBase], notes }
  },
}
