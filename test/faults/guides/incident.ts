/** The fleet on which the troubleshooting page is followed: the shop of `startSite`, a blog, and backups. */
import * as assert from 'uvu/assert'
import { startRestServer } from '../../support/backups/backup-repository.ts'
import { createManualRunner, type Shell } from '../../support/clients/manual.ts'
import { startUserDocker } from '../../support/compose/compose.ts'
import { SITE } from '../failover/site/resolver.ts'
import { type Site, startClonedSite } from '../failover/site/setup.ts'
import { Blog } from './blog.ts'
import { logged } from './fleet.ts'
import { type Guide, openGuide } from './guide.ts'

/** Commands that a reader would repeat until the fleet has caught up. None of them writes. */
const RETRIED = /^(?:curl |flotilla (?:machine list|etcd status|status|why|get)\b)|patronictl list$/
const RUNNER_OPTIONS = { retried: RETRIED, timeoutMs: 60_000 }

export interface Incident extends AsyncDisposable {
  readonly site: Site
  /** Its volume begins on host3. */
  readonly blog: Blog
  /** Runs a command of the test itself on the workstation, and returns its output. Rejects if it fails. */
  run(command: string): Promise<string>
  /** Runs the page's commands under a heading. `values` replace its examples, in their order. */
  follow(heading: string, values?: Readonly<Record<string, string>>): Promise<void>
  assertComplete: Guide['assertComplete']
}

/** Its curl trusts the site's CA, and connects to the addresses that the site's name has at that moment. */
function openWorkstation({ fleet, client, ca }: Site, dockerHost: string | undefined): Shell {
  const caFile = fleet.write('root.crt', ca)
  const environment = `export HOME=$PWD DOCKER_HOST=${dockerHost}; set -o pipefail`
  return logged(async (command) => {
    const addresses = await client.resolve()
    fleet.write('.curlrc', `cacert = ${caFile}\nresolve = "${SITE}:443:${addresses.join(',')}"\n`)
    return fleet.shell(`${environment}\n${command}`)
  })
}

function openPage(site: Site, workstation: Shell): Pick<Incident, 'follow' | 'assertComplete'> {
  let values = new Map<string, string>()
  const guide = openGuide('operations/troubleshooting.md', site.fleet.hosts.directory, (commands) => {
    const run = createManualRunner({ '': workstation }, values, RUNNER_OPTIONS)
    return run(commands)
  })
  return {
    follow(heading, replacements = {}) {
      values = new Map(Object.entries(replacements))
      return guide.follow(heading)
    },
    assertComplete: guide.assertComplete,
  }
}

/** The file must call `preparePowerFleet` first. */
export async function startIncident(): Promise<Incident> {
  const fixtures: AsyncDisposable[] = []
  const dispose = async (): Promise<void> => {
    for (const fixture of fixtures.splice(0).reverse()) await fixture[Symbol.asyncDispose]()
  }
  try {
    const site = await startClonedSite()
    fixtures.push(site)
    const docker = await startUserDocker()
    fixtures.push(docker)
    const storage = await startRestServer(site.fleet.hosts.gateway('host1'))
    fixtures.push(storage)

    const workstation = openWorkstation(site, docker.env.DOCKER_HOST)
    const run = async (command: string): Promise<string> => {
      const { code, output } = await workstation(command)
      assert.is(code, 0, `${command}\n${output}`)
      return output.trim()
    }
    const blog = new Blog(workstation, site.fleet.address('host1'))
    await run('kubectl cordon host1 host2')
    await blog.deploy()
    await run('kubectl uncordon host1 host2')
    await run(`flotilla backups enable ${storage.flags.join(' ')}`)
    return { site, blog, run, ...openPage(site, workstation), [Symbol.asyncDispose]: dispose }
  } catch (error) {
    await dispose()
    throw error
  }
}
