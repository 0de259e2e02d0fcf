/** The questions that the differential test puts to a project, and the image that its services run. */
import { join } from 'node:path'
import { type ProjectFiles, type UserDocker, writeProject } from '../../support/compose/compose.ts'
import { BUSYBOX } from '../../support/pods/dockerd.ts'
import { tempDir } from '../../support/temp-dir.ts'

/** A container that belongs to no project; on Flotilla, a pod in another namespace. */
export const STRANGER = '(stranger)'

/**
 * A shell script whose output must be the same under Compose and on Flotilla. In a container, `$MAIN` is the /proc
 * directory of /bin/app. Everywhere, `$SERVICE_address` is the address of a service's container, `$host_address` that of
 * the host, and `connect HOST PORT` prints the response or "unreachable".
 */
export interface Probe {
  readonly name: string
  /** The service in whose container the script runs, or `STRANGER`. */
  readonly service: string
  /** Runs the script on that service's host instead, or, in a fleet, on another machine. */
  readonly from?: 'its host' | 'another host'
  readonly script: string
  /** The output under Compose. It keeps a script that fails equally on both systems from passing. */
  readonly expected: string | RegExp
  /** The test fails if an accepted difference disappears, so that the list stays accurate. */
  readonly acceptedDifference?: { readonly onFlotilla: string | RegExp; readonly reason: string }
}

export interface ProbedProject {
  readonly name: string
  /** Default: baseline. */
  readonly podSecurityLevel?: 'privileged'
  readonly files: ProjectFiles
  /** The services that keep running. */
  readonly services: readonly string[]
  readonly probes: readonly Probe[]
}

export const PROBE_IMAGE = 'probe:1'
/** Its HEALTHCHECK passes while /tmp/ready exists. */
export const CHECKED_IMAGE = 'probe:checked'

const APP = `#!/bin/sh
trap 'exit 0' TERM
for port in 8080 9090; do /bin/nc -ll -p $port -e echo "$NAME:$port" & done
/bin/sleep 86400 &
wait
`

const SETUP = `set -e
chmod 1777 /tmp
printf '%s\\n' root:x:0:0::/root:/bin/sh app:x:1000:1001::/home/app:/bin/sh >/etc/passwd
printf '%s\\n' root:x:0: app:x:1001: extra:x:2000:app other:x:3000: >/etc/group
mkdir -p /srv/data/shared /srv/empty
cd /srv/data
echo seed >seed
echo hidden >.hidden
ln -s seed link
ln seed hard-link
chown -hR app:app /srv/data /srv/empty
chown root:extra shared
chmod 750 /srv/data
chmod 700 /srv/empty
chmod 2775 shared
chmod 600 .hidden
cp -a /srv/data /srv/not-copied
cp -a /srv/data /srv/bound
`

const DOCKERFILE = `FROM ${BUSYBOX} AS probe
COPY app setup /bin/
RUN sh /bin/setup
ENV FROM_IMAGE=image OVERRIDDEN=image UNSET_IN_PROJECT=image
WORKDIR /www
ENTRYPOINT ["/bin/app"]
CMD ["from", "image"]

FROM probe
HEALTHCHECK --interval=1s --timeout=10s --retries=2 --start-period=60s CMD test -e /tmp/ready
`

/** Builds the images on the user's Docker, and returns the path of their archive. */
export async function buildProbeImages(user: UserDocker): Promise<string> {
  const context = writeProject('probe', { Dockerfile: DOCKERFILE, app: APP, setup: SETUP })
  await user.docker(['build', '--target', 'probe', '--tag', PROBE_IMAGE, context])
  await user.docker(['build', '--tag', CHECKED_IMAGE, context])
  const archive = join(tempDir(), 'probe.tar')
  await user.docker(['save', '--output', archive, PROBE_IMAGE, CHECKED_IMAGE])
  return archive
}
