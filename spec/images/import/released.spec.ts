import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { readState } from '../../../lib/images/import/state-file.ts'
import { holdsReleased } from '../../support/released-fixtures.ts'
import { tempFolder } from '../../support/temp-folder.ts'

holdsReleased('import', {
  // Files that the release rejected are retried, so their records are not loaded.
  state: {
    async read(bytes) {
      await using dir = await tempFolder()
      const file = join(dir.path, 'state.json')
      await writeFile(file, bytes)
      return [...(await readState(file)).state]
    },
  },
})
