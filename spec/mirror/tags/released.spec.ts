import { notesFile } from '../../../lib/mirror/tags/notes-file.ts'
import { recordingLog } from '../../support/fake-cluster.ts'
import { holdsReleased, withFile } from '../../support/released-fixtures.ts'

holdsReleased('tags', {
  notes: { read: (bytes) => withFile('tag-notes', bytes, (dir) => notesFile(dir, recordingLog()).load()) },
})
