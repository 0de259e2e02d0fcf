/** The Debian packages that define Kubernetes' API types. They are read, never copied into the repository. */
import { join } from 'node:path'
import { type Packages, rootOf, unpack } from '../lab/debian-packages.ts'

/** No Debian release has Kubernetes 1.34, so these types are newer than the API server. */
export const API_TYPES: Packages = {
  name: 'kubernetes-types-sid',
  suite: 'sid',
  packages: ['golang-k8s-api-dev', 'golang-k8s-apimachinery-dev', 'golang-k8s-apiextensions-apiserver-dev'],
}

/** The directory of a Go package below k8s.io. Downloads the Debian packages on first use. */
export function goPackage(packages: Packages, path: string): string {
  unpack(packages)
  return join(rootOf(packages), 'usr/share/gocode/src/k8s.io', path)
}
