"""Every option of Redis' search either works, or is refused and listed in the manual."""

import re
from pathlib import Path

import pytest

PAGE = (Path(__file__).parents[3] / "docs/search-reference.md").read_text()
VECTOR = "TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
OF_QUERIES = (
    "VERBATIM, TIMEOUT 1, PARAMS 2 a b, SCORER BM25, LIMIT 0 1, WITHCOUNT, WITHOUTCOUNT, FORMAT EXPAND"
)
# For each row of the manual's table: a command in which ~ is a space inside an argument, and Redis' options.
OPTIONS = {
    "`FT.CREATE`": (
        "FT.CREATE new … SCHEMA t TEXT",
        "ON JSON, PREFIX 1 a, FILTER @n>1, LANGUAGE german, LANGUAGE_FIELD f, SCORE 0.5, SCORE_FIELD f, "
        "PAYLOAD_FIELD f, MAXTEXTFIELDS, TEMPORARY 9, NOOFFSETS, NOHL, NOFIELDS, NOFREQS, STOPWORDS 0, "
        "SKIPINITIALSCAN, INDEXALL ENABLE, ASYNC",
    ),
    "`FT.ALTER`": ("FT.ALTER i … SCHEMA ADD f TAG", "SKIPINITIALSCAN"),
    "field types": (
        "FT.CREATE new SCHEMA f …",
        "TEXT, TAG SEPARATOR ; CASESENSITIVE, NUMERIC, GEO, GEOSHAPE",
    ),
    "text fields": (
        "FT.CREATE new SCHEMA f TEXT …",
        "NOSTEM, WEIGHT 2, PHONETIC dm:en, SORTABLE UNF, NOINDEX, WITHSUFFIXTRIE, INDEXEMPTY, INDEXMISSING",
    ),
    "languages": (
        "FT.CREATE new LANGUAGE … SCHEMA t TEXT",
        "arabic, armenian, basque, catalan, chinese, danish, dutch, english, finnish, french, german, greek, "
        "hindi, hungarian, indonesian, irish, italian, lithuanian, nepali, norwegian, portuguese, romanian, "
        "russian, serbian, spanish, swedish, tamil, turkish, yiddish",
    ),
    "vector algorithms": (f"FT.CREATE new SCHEMA v VECTOR … 6 {VECTOR}", "FLAT, HNSW, SVS-VAMANA"),
    "vector fields": (
        f"FT.CREATE new SCHEMA v VECTOR HNSW 8 {VECTOR} … 8",
        "M, EF_CONSTRUCTION, EF_RUNTIME, EPSILON, INITIAL_CAP, BLOCK_SIZE, COMPRESSION, "
        "CONSTRUCTION_WINDOW_SIZE, GRAPH_MAX_DEGREE, SEARCH_WINDOW_SIZE, TRAINING_THRESHOLD, REDUCE",
    ),
    "`FT.SEARCH`": (
        "FT.SEARCH i word …",
        f"{OF_QUERIES}, NOCONTENT, NOSTOPWORDS, WITHSCORES, WITHPAYLOADS, WITHSORTKEYS, FILTER n 1 2, "
        "GEOFILTER g 1 1 1 km, INKEYS 1 a, INFIELDS 1 t, RETURN 1 t, SUMMARIZE, HIGHLIGHT, SLOP 1, INORDER, "
        "LANGUAGE german, EXPANDER SYNONYM, EXPLAINSCORE, PAYLOAD a, SORTBY n",
    ),
    "`FT.AGGREGATE`": (
        "FT.AGGREGATE i word …",
        f"{OF_QUERIES}, LOAD *, GROUPBY 1 @n, SORTBY 1 @n MAX 1, APPLY 1 AS a, FILTER @n>1, ADDSCORES, "
        "WITHCURSOR COUNT 1 MAXIDLE 1, WITHSCHEMA",
    ),
    "dialects": ("FT.SEARCH i word DIALECT …", "1, 2, 3, 4"),
    "scorers": (
        "FT.SEARCH i word SCORER …",
        "TFIDF, TFIDF.DOCNORM, BM25, BM25STD, BM25STD.NORM, BM25STD.TANH, DISMAX, DOCSCORE, HAMMING",
    ),
    "queries": ("FT.SEARCH i … DIALECT 2", "ab*, *ab, *ab*, %ab%, w'a?c*'"),
    "attributes of words": ("FT.SEARCH i (x~y)=>{…}", "$weight:2, $slop:1, $inorder:true, $phonetic:true"),
    "options of `KNN`": (
        "FT.SEARCH i *=>[KNN~1~@v~$v~…~1] PARAMS 2 v aaaa",
        "AS, EF_RUNTIME, HYBRID_POLICY, BATCH_SIZE, SHARD_K_RATIO, SEARCH_WINDOW_SIZE, USE_SEARCH_HISTORY, "
        "SEARCH_BUFFER_CAPACITY",
    ),
    "reducers": (
        "FT.AGGREGATE i * GROUPBY 0 REDUCE …",
        "COUNT 0, COUNT_DISTINCT 1 @n, COUNT_DISTINCTISH 1 @n, SUM 1 @n, MIN 1 @n, MAX 1 @n, AVG 1 @n, "
        "STDDEV 1 @n, QUANTILE 2 @n 0.5, TOLIST 1 @n, FIRST_VALUE 1 @n, RANDOM_SAMPLE 2 @n 1, HLL 1 @n, "
        "HLL_SUM 1 @n",
    ),
    "functions": (
        "FT.AGGREGATE i * APPLY … AS a",
        "exists(@n), case(1,2,3), log(1), log2(1), abs(1), ceil(1), floor(1), exp(1), sqrt(1), upper(@t), "
        "lower(@t), startswith(@t,@t), contains(@t,@t), strlen(@t), substr(@t,0,1), format(@t), split(@t), "
        "matched_terms(), to_number(1), to_str(1), timefmt(1), parsetime(@t,@t), day(1), hour(1), minute(1), "
        "month(1), year(1), dayofweek(1), dayofmonth(1), dayofyear(1), monthofyear(1), geodistance(@g,@g)",
    ),
}


def listed():
    section = PAGE.partition("\n## Refused options\n")[2].partition("\n## ")[0]
    rows = re.findall(r"^\| (.+?) \| (.+) \|$", section, re.MULTILINE)[1:]
    return {place: set(re.findall("`(.+?)`", names)) for place, names in rows}


@pytest.mark.parametrize("place", sorted({*OPTIONS, *listed()}))
def test_the_manual_lists_exactly_the_refused_options(fed, place):
    assert fed.do(f"FT.CREATE i SCHEMA t TEXT n NUMERIC g GEO v VECTOR HNSW 6 {VECTOR}") == "+OK"
    command, options = OPTIONS[place]
    run = fed.do if command.startswith(("FT.CREATE", "FT.ALTER")) else fed.read
    refused = set()
    for option in options.split(", "):
        reply = run([word.replace("~", " ").encode() for word in command.replace("…", option).split()])
        if isinstance(reply, str) and reply.startswith("-"):
            assert "supported" in reply, option
            refused.add(re.split("[ (:]", option)[0])
        fed.do("FT.DROPINDEX new")
    assert refused == listed().get(place, set())
