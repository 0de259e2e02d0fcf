/** Times ten services from the start of the command until it reports that they are up. */
import { writeProject } from '../../support/compose/compose.ts'
import { writeImageArchive } from '../../support/compose/image-archive.ts'
import { atMost } from '../harness/figure.ts'
import type { Collector } from '../harness/rounds.ts'
import { APPLY, type BenchContext, timeSeconds } from './context.ts'

export const IMAGE = 'bench/service:1'
const BESIDE_COMPOSE = atMost(1.5)
/** The tenth service is a task. */
const SERVERS = 9

const SERVER = `#!/bin/sh
trap 'exit 0' TERM
/bin/nc -ll -p 8080 -e echo ready &
wait
`

/** Four levels of dependencies, four health checks, a task, three volumes and a published port. */
const COMPOSE_FILE = `
x-service: &service
  image: ${IMAGE}
  restart: unless-stopped
  environment: { DATABASE_HOST: db }
x-checked: &checked
  <<: *service
  healthcheck: { test: 'nc 127.0.0.1 8080 </dev/null', interval: 1s, retries: 60 }
services:
  db: { <<: *checked, volumes: ['db:/data'] }
  cache: { <<: *checked }
  queue: { <<: *checked, volumes: ['queue:/data'] }
  search: { <<: *service, volumes: ['search:/data'] }
  migrate:
    image: ${IMAGE}
    command: [nc, db, '8080']
    depends_on:
      db: { condition: service_healthy }
  api:
    <<: *checked
    depends_on:
      migrate: { condition: service_completed_successfully }
      cache: { condition: service_healthy }
  worker:
    <<: *service
    depends_on:
      db: { condition: service_healthy }
      queue: { condition: service_healthy }
  scheduler: { <<: *service, depends_on: [queue] }
  web: { <<: *service, depends_on: [search] }
  proxy:
    <<: *service
    ports: ['18080:8080']
    depends_on:
      api: { condition: service_healthy }
      web: { condition: service_started }
volumes:
  db:
  queue:
  search:
`

export async function installImage({ user, run }: BenchContext): Promise<void> {
  const config = { Env: ['PATH=/bin'], Cmd: ['/bin/server'] }
  const { path } = writeImageArchive([{ name: IMAGE, files: { '/bin/server': SERVER }, config }])
  await user.docker(['load', '--input', path])
  await run(['image', 'load', path])
}

export async function measureStartup(context: BenchContext, collect: Collector, round: number): Promise<void> {
  const { user, run, countReadyPods, measureUnchanged, remove } = context
  const project = `shop${round}`
  const directory = writeProject(project, { 'compose.yaml': COMPOSE_FILE })
  const composeSeconds = await timeSeconds(() => user.compose(directory, ['up', '--wait']))
  await user.compose(directory, ['down', '--volumes'])
  const flotillaSeconds = await timeSeconds(() => run(APPLY, directory))
  const readyPods = await countReadyPods(project)
  if (readyPods !== SERVERS) throw new Error(`the apply succeeded with ${readyPods} of ${SERVERS} pods ready`)
  const what = 'ten services until they are up'
  collect.add('flotilla ÷ compose', what, '×', flotillaSeconds / composeSeconds, BESIDE_COMPOSE)
  collect.add('flotilla', what, 's', flotillaSeconds)
  collect.add('compose', what, 's', composeSeconds)
  await measureUnchanged(collect, 'ten services', directory)
  await remove(project, directory)
}
