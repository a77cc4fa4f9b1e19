CREATE TABLE posts (id INTEGER PRIMARY KEY, body TEXT); -- one; table
