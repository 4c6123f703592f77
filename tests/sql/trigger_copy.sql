-- COPY FROM with triggers, and with routine calls in defaults and checks.
create table log (n serial primary key, line text);
create function note() returns trigger language plpgsql as $$ begin
  insert into log (line) values (concat_ws(' ', tg_name, tg_when, tg_level, tg_op, tg_table_name, old::text, new::text)); if tg_op = 'DELETE' then return old; end if; return new; end $$;
create table line (id int primary key, pos int);
create function number() returns trigger language plpgsql as 'begin if new.id = 0 then return null; end if; select count(*) + 1 into new.pos from line; return new; end';
create trigger number before insert on line for each row execute function number();
copy line (id) from stdin;
5
0
3
\.
select * from line order by id;
create trigger bs before insert on line execute function note();
create trigger zs after insert on line execute function note();
create function count_lines() returns trigger language plpgsql as $$ begin insert into log (line) select count(*) from line; return null; end $$;
create trigger first_row after insert on line for each row when (new.id = 1) execute function count_lines();
copy line from stdin;
\.
with taken as (delete from log returning *) select line from taken order by n;
delete from line;
-- The input is longer than one batch.
copy line (id) from stdin;
1
2
3
4
5
6
7
8
9
10
11
12
13
14
15
16
17
18
19
20
21
22
23
24
25
26
27
28
29
30
31
32
33
34
35
36
37
38
39
40
41
42
43
44
45
46
47
48
49
50
51
52
53
54
55
56
57
58
59
60
61
62
63
64
65
66
67
68
69
70
71
72
73
74
75
76
77
78
79
80
81
82
83
84
85
86
87
88
89
90
91
92
93
94
95
96
97
98
99
100
101
102
103
104
105
106
107
108
109
110
111
112
113
114
115
116
117
118
119
120
121
122
123
124
125
126
127
128
129
130
131
132
133
134
135
136
137
138
139
140
141
142
143
144
145
146
147
148
149
150
151
152
153
154
155
156
157
158
159
160
161
162
163
164
165
166
167
168
169
170
171
172
173
174
175
176
177
178
179
180
181
182
183
184
185
186
187
188
189
190
191
192
193
194
195
196
197
198
199
200
201
202
203
204
205
206
207
208
209
210
211
212
213
214
215
216
217
218
219
220
221
222
223
224
225
226
227
228
229
230
231
232
233
234
235
236
237
238
239
240
241
242
243
244
245
246
247
248
249
250
251
252
253
254
255
256
257
258
259
260
261
262
263
264
265
266
267
268
269
270
271
272
273
274
275
276
277
278
279
280
281
282
283
284
285
286
287
288
289
290
291
292
293
294
295
296
297
298
299
300
\.
with taken as (delete from log returning *) select line from taken order by n;
select count(*) from line where pos = id;
copy line (id) from stdin;
400
1
\.
copy line (id) from stdin;
400
x
\.
with taken as (delete from log returning *) select line from taken order by n;
set session_replication_role = replica;
copy line (id) from stdin;
0
\.
reset session_replication_role;
select * from line where id in (0, 400);
create table ticket (id int primary key, serial int);
create function next_serial() returns int language plpgsql as 'begin return (select count(*) * 10 from ticket); end';
create function is_known(wanted int) returns bool language plpgsql as 'begin return exists (select from line where id = wanted); end';
-- in one place
alter table ticket alter serial set default next_serial(), add check (is_known(id));
-- in one place
copy ticket (id) from stdin;
1
\.
-- in one place
copy ticket (id) from stdin;
999
\.
-- in one place
select * from ticket;
