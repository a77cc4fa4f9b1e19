-- The full-text index of the notes. A later migration that replaces their table must create these triggers again.
CREATE VIRTUAL TABLE search USING fts5(text, content = '', contentless_delete = 1);
CREATE TRIGGER notes_insert AFTER INSERT ON notes BEGIN INSERT INTO search (rowid, text) VALUES (new.number, new.text); END;
CREATE TRIGGER notes_update AFTER UPDATE OF text ON notes BEGIN UPDATE search SET text = new.text WHERE rowid = new.number; END;
CREATE TRIGGER notes_delete AFTER DELETE ON notes BEGIN DELETE FROM search WHERE rowid = old.number; END;
