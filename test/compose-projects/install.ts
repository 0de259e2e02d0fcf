/** Puts a project's stand-in images where its real ones would be. */
import { join } from 'node:path'
import { type UserDocker, writeFiles } from '../support/compose/compose.ts'
import type { ComposeFleet } from '../support/compose/compose-fleet.ts'
import { type ImageArchive, withoutDigest, writeImageArchive } from '../support/compose/image-archive.ts'
import type { Project } from './project.ts'
import { deriveStandIns, standInName } from './stand-ins.ts'

const REFERENCE_STORE = '/var/lib/docker/image/*/repositories.json'
const RESTART = { timeoutMs: 120_000 }

/**
 * No registry can serve a stand-in under the digest of the real image. The digest is therefore added to the reference
 * store of each lab machine's Docker, as a pull would have done.
 */
async function addDigests(fleet: ComposeFleet, { ids }: ImageArchive): Promise<void> {
  const pinned = [...ids].filter(([name]) => name.includes('@'))
  if (pinned.length === 0) return
  for (const { name: machine } of fleet.machines) {
    const store = JSON.parse(await fleet.inside(machine, `cat ${REFERENCE_STORE}`))
    for (const [name, id] of pinned) {
      const tagged = withoutDigest(name).replace(/^docker\.io\/(library\/)?/, '')
      const repository = tagged.slice(0, tagged.lastIndexOf(':'))
      store.Repositories[repository][`${repository}${name.slice(name.indexOf('@'))}`] = id
    }
    const write = `echo '${JSON.stringify(store)}' >"$(ls ${REFERENCE_STORE})"`
    await fleet.inside(machine, `${write} && systemctl restart docker.service`, RESTART)
  }
}

/** The sample projects come without their source code, so each build context gets a Dockerfile. */
function writeDockerfiles(project: Project, directory: string): boolean {
  const built = project.services.filter(({ image }) => image === undefined)
  for (const service of built) {
    const { context = '', dockerfile = 'Dockerfile', target = 'final' } = service.build ?? {}
    const path = join(context, dockerfile)
    if (!path.startsWith(`${directory}/`)) throw new Error(`the Dockerfile of ${service.name} is outside the project`)
    writeFiles('/', { [path]: `FROM ${standInName(project, service)} AS ${target}\nLABEL built=true\n` })
  }
  return built.length > 0
}

export async function installStandIns(fleet: ComposeFleet, user: UserDocker, project: Project, directory: string) {
  const archive = writeImageArchive(deriveStandIns(project))
  await fleet.run(['image', 'load', archive.path])
  await addDigests(fleet, archive)
  if (writeDockerfiles(project, directory)) await user.docker(['load', '--input', archive.path])
}
