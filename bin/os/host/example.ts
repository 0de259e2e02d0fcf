/** The releases of manifests/examples/update: 2.0 is healthy, and 3.0 boots but fails its health checks. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { type BundleContent, buildBundle, openSigner } from './bundle.ts'

export const EXAMPLE_COMPATIBLE = 'flotilla-example'

const BROKEN = 'usr/lib/systemd/system/flotilla-example.service'
const BROKEN_UNIT = `[Unit]
Description=What release 3.0 of the example breaks

[Service]
Type=oneshot
ExecStart=/bin/false
`

export const EXAMPLES: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  '2.0': {},
  '3.0': {
    [BROKEN]: BROKEN_UNIT,
    'usr/lib/systemd/system/multi-user.target.d/flotilla-example.conf': '[Unit]\nWants=flotilla-example.service\n',
  },
}

export function exampleContent(version: string, files: Readonly<Record<string, string>> = {}): BundleContent {
  const osRelease = `PRETTY_NAME="Flotilla example ${version}"
NAME="Flotilla example"
ID=flotilla-example
ID_LIKE=debian
VERSION_ID=${version}
IMAGE_VERSION=${version}
`
  return { compatible: EXAMPLE_COMPATIBLE, version, files: { 'usr/lib/os-release': osRelease, ...files } }
}

/** Builds `<version>.raucb` unless it exists, signed by the directory's CA. Returns its path. */
export async function exampleBundle(directory: string, version: string): Promise<string> {
  const path = join(directory, `${version}.raucb`)
  if (existsSync(path)) return path
  await buildBundle(path, exampleContent(version, EXAMPLES[version]), await openSigner(directory))
  return path
}
