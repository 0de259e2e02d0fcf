/** The page at `/`: the overview, or the application's page for a user who is confined to a namespace. */
import { useEffect } from 'preact/hooks'
import { confinedNamespace } from '../data/namespace.ts'
import { isPermitted } from '../data/permissions.ts'
import { currentRoute, hrefOf, redirect } from '../router.ts'
import { Overview } from './overview.tsx'

export function StartPage() {
  const namespace = currentRoute.value.query.size === 0 ? confinedNamespace() : undefined
  const isTenant = namespace !== undefined && isPermitted({ verb: 'list', group: '', resource: 'pods', namespace })
  useEffect(() => {
    if (isTenant) redirect(hrefOf('apps', namespace))
  }, [isTenant])
  return isTenant ? null : <Overview />
}
