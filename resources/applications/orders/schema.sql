CREATE TABLE prices (item text PRIMARY KEY, price integer NOT NULL);
CREATE TABLE orders (key text PRIMARY KEY, reference text NOT NULL, item text NOT NULL REFERENCES prices);
CREATE INDEX ON orders (reference);
INSERT INTO prices VALUES ('tea', 4), ('salt & pepper', 7), ('12" pan', 42);
